/* A tenth of the table in troubles/, with each row and each column. */
import { testCosts } from './troubles/costs.js';
import { testColumns } from './troubles/table.js';
import { BROKEN_CONNECTIONS, EVENTS, OUTAGES, REFUSALS } from './troubles/troubles.js';

testColumns({ ...OUTAGES, ...REFUSALS, ...EVENTS, ...BROKEN_CONNECTIONS }, 10);
testCosts(/^coordinator\.(get|put|watch|mirror|lock)\./);
