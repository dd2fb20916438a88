import { testColumns } from './table.js';
import { REFUSALS } from './troubles.js';

testColumns(REFUSALS);
