import { RECIPES } from './cases.js';
import { repeat } from './repeat.js';

repeat(10_000, RECIPES);
