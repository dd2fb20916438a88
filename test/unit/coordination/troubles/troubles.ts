/* The columns of the table. */
import { constants } from 'node:http2';
import { ChannelError } from '../../../../src/client/channel.js';
import { AlarmAction, AlarmType } from '../../../../src/kv/alarms.js';
import { MaintenanceService } from '../../../../src/rpc/generated/etcdserverpb.js';
import { EtcdError, ProtocolText, Status } from '../../../../src/rpc/status.js';
import type { Gateway } from './gateway.js';
import type { Stage } from './stage.js';

export interface Trouble {
  begin(stage: Stage): unknown;
  /** Absent if the trouble is a single event. */
  end?(stage: Stage): unknown;
  /**
   * What a call does if the trouble is over well before its timeout. `succeeds if safe` allows a
   * failure only for a write that must not be repeated.
   */
  readonly call: 'succeeds' | 'succeeds if safe' | 'may fail';
  /** Whether the trouble begins after a request was applied, rather than before. */
  readonly isAfter?: boolean;
  /** Whether the store forgets what it has applied. */
  readonly losesData?: boolean;
  /** Whether the application's calls and background work are meant to end. */
  readonly ends?: 'calls' | 'everything';
  /** Whether the trouble needs grpc-js. */
  readonly isReal?: boolean;
}

function refusal(status: number, text: string, call: Trouble['call'], methods = /./): Trouble {
  const error = new ChannelError(status, text);
  return {
    begin: ({ channel }) =>
      (channel.intercept = (method) => (methods.test(method) ? error : undefined)),
    end: ({ channel }) => (channel.intercept = () => undefined),
    call,
  };
}

function beforeAndAfter(title: string, trouble: Trouble): Record<string, Trouble> {
  return {
    [`${title} before a request is applied`]: trouble,
    [`${title} after a request was applied`]: { ...trouble, isAfter: true },
  };
}

function setAlarm({ store }: Stage, action: number) {
  return store.client.call(MaintenanceService.Alarm, {
    action,
    memberID: 1n,
    alarm: AlarmType.noSpace,
  });
}

const down: Trouble = {
  begin({ channel }) {
    channel.isConnected = false;
    channel.endCalls();
  },
  end: ({ channel }) => (channel.isConnected = true),
  call: 'succeeds if safe',
};

const silent: Trouble = {
  begin: ({ channel }) => (channel.intercept = () => 'silence'),
  end({ channel }) {
    channel.intercept = () => undefined;
    channel.endCalls();
  },
  call: 'succeeds if safe',
};

export const OUTAGES = {
  ...beforeAndAfter('the store goes down', down),
  ...beforeAndAfter('the store falls silent', silent),
  'there is no leader': refusal(Status.UNAVAILABLE, EtcdError.noLeader, 'succeeds'),
} satisfies Record<string, Trouble>;

export const REFUSALS: Record<string, Trouble> = {
  'a backup is being restored': refusal(Status.UNAVAILABLE, ProtocolText.restoring, 'succeeds'),
  'the member is a learner': refusal(
    Status.FAILED_PRECONDITION,
    EtcdError.notForLearners,
    'succeeds',
  ),
  'the member is overloaded': refusal(Status.UNKNOWN, EtcdError.tooManyRequests, 'succeeds'),
  'the user has too many leases': refusal(
    Status.FAILED_PRECONDITION,
    'raftkv: the user has too many leases',
    'may fail',
    /LeaseGrant/,
  ),
  'the CORRUPT alarm is raised': refusal(
    Status.DATA_LOSS,
    'etcdserver: corrupt cluster',
    'may fail',
    /Range|Put|Txn|Grant|Revoke/,
  ),
  'the NOSPACE alarm is raised': {
    begin: (stage) => setAlarm(stage, AlarmAction.activate),
    end: (stage) => setAlarm(stage, AlarmAction.deactivate),
    call: 'may fail',
  },
};

export const EVENTS: Record<string, Trouble> = {
  'the store is created anew': {
    begin: ({ store }) => store.createAnew(),
    call: 'may fail',
    losesData: true,
  },
  'the store returns to an earlier revision': {
    begin: ({ store }) => store.rollBack(),
    call: 'may fail',
    losesData: true,
  },
  'the member of the watches hangs behind a proxy': {
    begin: ({ channel }) => channel.silenceWatches(),
    call: 'succeeds',
  },
  'the token has expired': { begin: ({ channel }) => (channel.token += '+'), call: 'succeeds' },
  'the token has expired, and the login hangs': {
    ...silent,
    begin({ channel }) {
      channel.token += '+';
      channel.intercept = (method) => (method === 'Authenticate' ? 'silence' : undefined);
    },
  },
  'the event loop pauses for half of the TTL': {
    begin: ({ clock, ttlMs }) => clock.pause(ttlMs / 2),
    call: 'succeeds',
    isAfter: true,
  },
  ...beforeAndAfter('the caller cancels', {
    begin: ({ caller }) => caller.abort(new Error('cancelled')),
    call: 'may fail',
    ends: 'calls',
  }),
  ...beforeAndAfter('the coordinator closes', {
    begin: ({ coordinator }) => void coordinator.close(),
    call: 'may fail',
    ends: 'everything',
  }),
};

function breaks(title: string, breakIt: (gateway: Gateway) => void): Record<string, Trouble> {
  return beforeAndAfter(title, {
    begin({ gateway, channel }) {
      breakIt(gateway!);
      channel.endCalls();
    },
    call: 'succeeds if safe',
    isReal: true,
  });
}

export const BROKEN_CONNECTIONS: Record<string, Trouble> = {
  ...breaks('the connection is reset', (gateway) => gateway.resetConnections()),
  ...breaks('GOAWAY says ENHANCE_YOUR_CALM', (gateway) =>
    gateway.goAway(constants.NGHTTP2_ENHANCE_YOUR_CALM),
  ),
  ...breaks('GOAWAY says INADEQUATE_SECURITY', (gateway) =>
    gateway.goAway(constants.NGHTTP2_INADEQUATE_SECURITY),
  ),
  ...breaks('a proxy resets the streams', (gateway) =>
    gateway.resetStreams(constants.NGHTTP2_INTERNAL_ERROR),
  ),
  'GOAWAY says NO_ERROR': {
    begin: ({ gateway }) => gateway!.goAway(constants.NGHTTP2_NO_ERROR),
    call: 'succeeds',
    isReal: true,
  },
};
