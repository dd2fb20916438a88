import { test } from 'node:test';
import { missing } from '../../support/programs.js';
import { assertInvisibleRestarts } from './restarts.js';

test('no client notices 100 graceful restarts', { skip: missing('go') }, (t) =>
  assertInvisibleRestarts(t, 100),
);
