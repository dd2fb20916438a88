import { CANCELLABLE, INTERRUPTED, repeatCancelled } from './cases.js';
import { repeat } from './repeat.js';

repeatCancelled(10_000, CANCELLABLE);
repeat(10_000, INTERRUPTED, true);
