import { testColumns } from './table.js';
import { OUTAGES } from './troubles.js';

testColumns(OUTAGES);
