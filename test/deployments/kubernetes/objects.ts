// The fields of Kubernetes' objects that the stand-ins read, and how they get them.
import assert from 'node:assert/strict';
import { createInterface } from 'node:readline';
import type { ApiServer } from '../../kubernetes/api-server.js';

export interface ApiObject {
  readonly metadata: {
    readonly name: string;
    readonly namespace: string;
    readonly uid: string;
    readonly labels?: Readonly<Record<string, string>>;
    readonly deletionTimestamp?: string;
    readonly deletionGracePeriodSeconds?: number;
  };
}

/** A secret or a ConfigMap. */
export interface DataObject extends ApiObject {
  readonly data?: Readonly<Record<string, string>>;
}

export interface Probe {
  readonly httpGet: { readonly path: string; readonly port: string };
  readonly periodSeconds: number;
  readonly timeoutSeconds: number;
  readonly failureThreshold: number;
}

export interface Variable {
  readonly name: string;
  readonly value?: string;
  readonly valueFrom?: {
    readonly fieldRef?: { readonly fieldPath: string };
    readonly secretKeyRef?: { readonly name: string; readonly key: string };
  };
}

interface Container {
  readonly image: string;
  readonly command: readonly string[];
  readonly env: readonly Variable[];
  readonly ports: readonly { readonly name: string; readonly containerPort: number }[];
  readonly livenessProbe: Probe;
  readonly readinessProbe: Probe;
  readonly volumeMounts: readonly {
    readonly name: string;
    readonly mountPath: string;
    readonly readOnly?: boolean;
  }[];
}

/** Without any of the optional fields, it is an `emptyDir`. */
export interface Volume {
  readonly name: string;
  readonly secret?: {
    readonly secretName: string;
    readonly defaultMode: number;
    readonly items?: readonly { readonly key: string }[];
  };
  readonly configMap?: { readonly name: string };
  /** The token of the service account, and the authority of the API server. */
  readonly projected?: object;
  readonly persistentVolumeClaim?: { readonly claimName: string };
}

export interface Pod extends ApiObject {
  readonly spec: {
    readonly nodeName?: string;
    readonly serviceAccountName: string;
    readonly containers: readonly [Container];
    readonly volumes: readonly Volume[];
    readonly securityContext: {
      readonly runAsUser: number;
      readonly runAsGroup: number;
      readonly fsGroup: number;
    };
  };
}

export interface Service extends ApiObject {
  readonly spec: {
    readonly clusterIP: string;
    readonly ports: readonly { readonly port: number; readonly targetPort: number }[];
  };
}

export interface EndpointSlice extends ApiObject {
  readonly endpoints:
    | readonly {
        readonly addresses: readonly [string];
        readonly hostname?: string;
        readonly conditions: { readonly ready: boolean };
      }[]
    | null;
}

/** Resolves to null if the object does not exist. */
export async function getObject<T extends ApiObject>(
  api: ApiServer,
  path: string,
): Promise<T | null> {
  const { status, body } = await api.send('GET', path);
  if (status === 404) return null;
  assert.equal(status, 200, body);
  return JSON.parse(body) as T;
}

/** Calls `onChange` for each object in the collection at `path`, and for each later change. */
export async function watchObjects<T extends ApiObject>(
  api: ApiServer,
  path: string,
  onChange: (object: T, isDeleted: boolean) => void,
): Promise<void> {
  const response = await api.open('GET', `${path}?watch=true&timeoutSeconds=86400`);
  assert.equal(response.statusCode, 200);
  response.socket.setTimeout(0);
  createInterface({ input: response }).on('line', (line) => {
    const { type, object } = JSON.parse(line) as { type: string; object: T };
    assert.notEqual(type, 'ERROR', line);
    onChange(object, type === 'DELETED');
  });
}
