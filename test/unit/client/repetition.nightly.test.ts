import { CANCELLABLE, FRAGILE, repeatCancelled } from '../../system/repetition/cases.js';
import { repeat } from '../../system/repetition/repeat.js';

/* A short part of the nightly tests in test/system/repetition. */

repeat(1_500, FRAGILE);
repeatCancelled(1_500, { get: CANCELLABLE.get });
