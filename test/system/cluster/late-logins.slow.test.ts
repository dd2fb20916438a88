import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { RemoteClient } from '../../../src/client/remote-client.js';
import { AuthService } from '../../../src/rpc/generated/etcdserverpb.js';
import { Cluster, type MemberProcess, TEST_TIMEOUT_MS } from './harness.js';
import { enableAuth, LOGIN } from './restarts.js';

const TTL_SECONDS = 2;

test(
  'a member that catches up revives no expired token',
  { timeout: TEST_TIMEOUT_MS },
  async (t) => {
    const extraArgs = ['--bcrypt-cost=4', `--auth-token-ttl=${TTL_SECONDS}`];
    const cluster = await Cluster.start({ program: 'raftkv', members: 3, extraArgs });
    t.after(() => cluster.destroy());
    const leader = await cluster.leader();
    const [member] = (await cluster.followers()) as [MemberProcess];
    await enableAuth(leader);
    const clientOf = ({ endpoint }: MemberProcess, auth?: typeof LOGIN | { token: string }) => {
      const client = new RemoteClient({ endpoints: [endpoint], auth, commandTimeoutMs: 60_000 });
      t.after(() => client.close());
      return client;
    };
    const application = clientOf(member, LOGIN);
    const events = application.watch('key', { startRevision: 1 })[Symbol.asyncIterator]();
    await application.get('key');

    const outages = {
      stopped: [() => member.terminate(), () => member.start()],
      suspended: [() => member.pause(), () => member.resume()],
    } as const;
    for (const [name, [begin, end]] of Object.entries(outages)) {
      await begin();
      const login = { name: LOGIN.username, password: LOGIN.password };
      const { token } = await clientOf(leader).call(AuthService.Authenticate, login);
      await sleep(TTL_SECONDS * 1_000);
      end();
      await cluster.memberReady(member);
      const refusal = { reason: 'INVALID_AUTH_TOKEN' };
      await assert.rejects(clientOf(member, { token }).put('key', 'stolen'), refusal, name);

      await application.put('key', name, {}, { waitForReady: true });
      const next = await events.next();
      assert.ok(!next.done);
      assert.equal(next.value.events[0]?.kv.value.toString(), name);
    }
  },
);
