// Checked by package.test.ts in a project of its own: types from CommonJS, which imports the
// package when it runs.
import type { Coordinator } from 'raftkv/client' with { 'resolution-mode': 'import' };

async function use(): Promise<Coordinator> {
  const { connect } = await import('raftkv/client');
  return connect({ endpoints: ['127.0.0.1:2379'] });
}

export = use;
