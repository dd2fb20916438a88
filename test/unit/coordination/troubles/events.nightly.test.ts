import { testColumns } from './table.js';
import { EVENTS } from './troubles.js';

testColumns(EVENTS);
