import { CALLS, FRAGILE, INTERRUPTED } from './cases.js';
import { repeat } from './repeat.js';

repeat(10_000, { ...FRAGILE, ...CALLS });
repeat(10_000, INTERRUPTED, true);
