// The volumes and variables of a pod, as the kubelet prepares them.
import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { API_ADDRESS } from '../../../interop/kubernetes/api-server.js';
import { shell } from '../../../support/programs.js';
import { api, folder } from './cluster.js';
import type { ApiObject, Pod, Texts, Variable, Volume } from './objects.js';

const get = ({ metadata }: Pod, path: string) =>
  api.send<ApiObject>('GET', `/api/v1/namespaces/${metadata.namespace}/${path}`);

/**
 * Resolves to the folder of each volume, or to null if the pod must wait for one. A claim has its
 * folder for as long as it exists. Other volumes belong to the pod.
 */
export async function prepareVolumes(pod: Pod): Promise<Texts | null> {
  const folders: Record<string, string> = {};
  for (const volume of pod.spec.volumes) {
    const { name, secret, persistentVolumeClaim: claim } = volume;
    const owner = claim ? await get(pod, `persistentvolumeclaims/${claim.claimName}`) : pod;
    const files = await filesOf(pod, volume);
    if (!owner || owner.metadata.deletionTimestamp || !files) return null;
    const path = join(folder, 'volumes', `${owner.metadata.uid}-${name}`);
    await shell(
      `install --directory --mode=2775 --group=${pod.spec.securityContext.fsGroup} ${path}`,
    );
    for (const [file, text] of Object.entries(files)) {
      writeFileSync(
        join(path, file),
        text,
        secret && { mode: secret.defaultMode, encoding: 'base64' },
      );
    }
    folders[name] = path;
  }
  return folders;
}

async function filesOf(
  pod: Pod,
  { secret, configMap, projected }: Volume,
): Promise<Texts | undefined> {
  if (configMap) return (await get(pod, `configmaps/${configMap.name}`))?.data;
  if (secret) {
    const data = (await get(pod, `secrets/${secret.secretName}`))?.data;
    return secret.items?.some(({ key }) => !data?.[key]) ? undefined : data;
  }
  if (!projected) return {};
  const authority = (await get(pod, 'configmaps/kube-root-ca.crt'))?.data;
  const account = `${pod.spec.serviceAccountName} --namespace=${pod.metadata.namespace}`;
  return authority && { ...authority, token: await api.run(`kubectl create token ${account}`) };
}

/** Writes the pod's files `hosts` and `resolv.conf`, and returns their folder. */
export function prepareNames({ metadata, spec }: Pod, address: string): string {
  const path = mkdtempSync(join(folder, 'names-'));
  const aliases = (spec.hostAliases ?? []).map(({ ip, hostnames }) => [ip, ...hostnames].join(' '));
  const hosts = ['127.0.0.1 localhost', `${address} ${metadata.name}`, ...aliases];
  writeFileSync(join(path, 'hosts'), `${hosts.join('\n')}\n`);
  const search = `search ${metadata.namespace}.svc.cluster.local svc.cluster.local`;
  const settings = readFileSync('/etc/resolv.conf', 'utf8').replace('search', search);
  writeFileSync(join(path, 'resolv.conf'), settings);
  return path;
}

export async function environmentOf(pod: Pod): Promise<Texts> {
  const environment: Record<string, string> = {
    KUBERNETES_SERVICE_HOST: API_ADDRESS,
    KUBERNETES_SERVICE_PORT: '443',
  };
  const valueOf = async ({ value = '', valueFrom }: Variable): Promise<string> => {
    if (valueFrom?.fieldRef) return fieldOf(pod, valueFrom.fieldRef.fieldPath);
    if (valueFrom?.secretKeyRef) {
      const { name, key } = valueFrom.secretKeyRef;
      const secret = await get(pod, `secrets/${name}`);
      return atob(secret?.data?.[key] ?? assert.fail(`${name} has no ${key}`));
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
  if (path === 'spec.nodeName') return spec.nodeName;
  const label = /^metadata\.labels\['(.+)'\]$/.exec(path)?.[1] ?? assert.fail(path);
  return metadata.labels?.[label] ?? '';
}
