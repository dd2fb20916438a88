// The volumes and variables of a pod, as the kubelet prepares them.
import assert from 'node:assert/strict';
import { chmodSync, chownSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ApiServer } from '../../kubernetes/api-server.js';
import { API_ADDRESS } from './network.js';
import { type DataObject, getObject, type Pod, type Variable, type Volume } from './objects.js';

type Files = Readonly<Record<string, string | Buffer>>;

const pathOf = (pod: Pod, path: string) => `/api/v1/namespaces/${pod.metadata.namespace}/${path}`;
const get = (api: ApiServer, pod: Pod, path: string) =>
  getObject<DataObject>(api, pathOf(pod, path));

/**
 * Resolves to the folder of a volume below `parent`, or to null if the pod must wait for it. A
 * claim has its folder for as long as it exists. Other volumes belong to the pod.
 */
export async function prepareVolume(
  api: ApiServer,
  pod: Pod,
  volume: Volume,
  parent: string,
): Promise<string | null> {
  const { name, secret, persistentVolumeClaim } = volume;
  let id = `${pod.metadata.uid}-${name}`;
  if (persistentVolumeClaim) {
    const claim = await get(api, pod, `persistentvolumeclaims/${persistentVolumeClaim.claimName}`);
    if (claim === null || claim.metadata.deletionTimestamp) return null;
    id = claim.metadata.uid;
  }
  const files = await filesOf(api, pod, volume);
  if (files === null) return null;
  const folder = join(parent, id);
  mkdirSync(folder, { recursive: true });
  chownSync(folder, 0, pod.spec.securityContext.fsGroup);
  chmodSync(folder, 0o2775);
  for (const [file, content] of Object.entries(files)) {
    writeFileSync(join(folder, file), content, { mode: secret?.defaultMode ?? 0o644 });
  }
  return folder;
}

async function filesOf(api: ApiServer, pod: Pod, volume: Volume): Promise<Files | null> {
  const { secret, configMap, projected } = volume;
  if (configMap) return (await get(api, pod, `configmaps/${configMap.name}`))?.data ?? null;
  if (secret) {
    const data = (await get(api, pod, `secrets/${secret.secretName}`))?.data;
    if (!data || secret.items?.some(({ key }) => !(key in data))) return null;
    const entries = Object.entries(data);
    return Object.fromEntries(entries.map(([key, text]) => [key, Buffer.from(text, 'base64')]));
  }
  if (!projected) return {};
  const authority = (await get(api, pod, 'configmaps/kube-root-ca.crt'))?.data;
  if (!authority) return null;
  const path = pathOf(pod, `serviceaccounts/${pod.spec.serviceAccountName}/token`);
  const { status, body } = await api.send('POST', path, { spec: { expirationSeconds: 86_400 } });
  assert.equal(status, 201, body);
  return { ...authority, token: (JSON.parse(body) as { status: { token: string } }).status.token };
}

export async function environmentOf(api: ApiServer, pod: Pod): Promise<Record<string, string>> {
  const environment: Record<string, string> = {
    KUBERNETES_SERVICE_HOST: API_ADDRESS,
    KUBERNETES_SERVICE_PORT: '443',
  };
  const valueOf = async ({ value = '', valueFrom }: Variable): Promise<string> => {
    if (valueFrom?.fieldRef) return fieldOf(pod, valueFrom.fieldRef.fieldPath);
    if (valueFrom?.secretKeyRef) {
      const { name, key } = valueFrom.secretKeyRef;
      const text = (await get(api, pod, `secrets/${name}`))?.data?.[key];
      return Buffer.from(text ?? assert.fail(`${name} has no ${key}`), 'base64').toString();
    }
    return value.replace(/\$\((\w+)\)/g, (whole, name: string) => environment[name] ?? whole);
  };
  for (const variable of pod.spec.containers[0].env) {
    environment[variable.name] = await valueOf(variable);
  }
  return environment;
}

function fieldOf({ metadata, spec }: Pod, path: string): string {
  if (path === 'metadata.name') return metadata.name;
  if (path === 'spec.nodeName') return spec.nodeName ?? '';
  const label = /^metadata\.labels\['(.+)'\]$/.exec(path)?.[1] ?? assert.fail(path);
  return metadata.labels?.[label] ?? '';
}
