import { testColumns } from './table.js';
import { BROKEN_CONNECTIONS } from './troubles.js';

testColumns(BROKEN_CONNECTIONS);
