import { testCosts } from './costs.js';

testCosts();
