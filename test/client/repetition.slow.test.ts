import { CANCELLABLE, FRAGILE, repeatCancelled } from '../repetition/cases.js';
import { repeat } from '../repetition/repeat.js';

/* A short part of the nightly tests in test/repetition. */

repeat(1_500, FRAGILE);
repeatCancelled(1_500, { get: CANCELLABLE.get });
