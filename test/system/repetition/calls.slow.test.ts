import { CALLS, FRAGILE } from './cases.js';
import { repeat } from './repeat.js';

repeat(10_000, { ...FRAGILE, ...CALLS });
