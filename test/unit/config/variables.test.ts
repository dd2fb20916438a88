import assert from 'node:assert/strict';
import { test } from 'node:test';
import { globalFlags } from '../../../src/cli/globals.js';
import { environmentName } from '../../../src/config/options.js';
import { loadConfig } from './load.js';

const load = (environment: Record<string, string>) =>
  loadConfig({ args: [], environment, stderrIsTerminal: false });

test('an unknown variable of raftkv stops the start', async () => {
  const names = `RAFTKV_INITIAL_ROOT_PASSWORD RAFTKV_SERVICE_PASSWORD RAFTKV_TLS_PORT RAFTKV_DATADIR
    RAFTKV_BACKUP_DIRECTORY RAFTKV_DB_HOST RAFTKV_URL`;
  for (const name of names.split(/\s+/)) {
    await assert.rejects(load({ [name]: 'hunter2' }), (error: Error) => {
      assert.match(error.message, RegExp(`^unknown environment variable ${name}\\b`));
      assert.doesNotMatch(error.message, /hunter2/);
      return true;
    });
    assert.deepEqual((await load({ [name]: '' })).warnings, []);
  }
  await assert.rejects(load({ ETCD_ROOT_PASSWORD: 'x' }), /RAFTKV_INITIAL_ROOT_PASSWORD_FILE/);
  await assert.rejects(load({ RAFTKV_DATADIR: 'x' }), /did you mean RAFTKV_DATA_DIR\?/);
});

test('the variables of Services in Kubernetes are ignored', async () => {
  for (const service of ['RAFTKV', 'RAFTKV_AUTH', 'ETCD_TLS', 'RAFTKV_DATA', 'RAFTKV_PEERS']) {
    const { warnings } = await load({
      [`${service}_SERVICE_HOST`]: '10.0.0.1',
      [`${service}_SERVICE_PORT`]: '2379',
      [`${service}_SERVICE_PORT_CLIENT_TLS`]: '2379',
      [`${service}_PORT`]: 'tcp://10.0.0.1:2379',
      [`${service}_PORT_2379_TCP`]: 'tcp://10.0.0.1:2379',
      [`${service}_PORT_2379_TCP_PROTO`]: 'tcp',
      [`${service}_PORT_2379_TCP_PORT`]: '2379',
      [`${service}_PORT_53_UDP_ADDR`]: '10.0.0.1',
    });
    assert.deepEqual(warnings, []);
  }
});

test('no variable of the command line stops the start', async () => {
  const ofServer = /^discovery-srv/;
  for (const flag of Object.keys(globalFlags).filter((name) => !ofServer.test(name))) {
    const { warnings } = await load({ [environmentName(flag, 'ETCDCTL')]: 'x' });
    assert.deepEqual(warnings, []);
    await load({ [environmentName(flag)]: 'x' });
  }
});

test('an unknown variable of etcd causes a warning', async () => {
  const names = 'ETCD_TLS_ENABLED ETCD_PASSWORD ETCD_DATA ETCD_DOWNLOAD_URL ETCD_ENDPOINTS';
  for (const name of names.split(/\s+/)) {
    assert.match((await load({ [name]: 'x' })).warnings.join(), /^unknown environment variable/);
  }
});
