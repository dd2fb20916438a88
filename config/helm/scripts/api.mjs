// Calls the API of Kubernetes with the service account of the pod.
import { readFileSync } from 'node:fs';
import { request } from 'node:https';
import { env } from 'node:process';
import { text } from 'node:stream/consumers';

const ACCOUNT = '/var/run/secrets/kubernetes.io/serviceaccount';
const TIMEOUT_MS = 10_000;

/**
 * Resolves to the object in the response. Rejects with the explanation of the API server, and its
 * HTTP status in `status`.
 */
export async function callApi(method, path, body) {
  const options = {
    host: env.KUBERNETES_SERVICE_HOST,
    port: env.KUBERNETES_SERVICE_PORT,
    method,
    path,
    ca: readFileSync(`${ACCOUNT}/ca.crt`),
    headers: {
      // The kubelet renews the token.
      authorization: `Bearer ${readFileSync(`${ACCOUNT}/token`, 'utf8')}`,
      'content-type': 'application/json',
      'transfer-encoding': 'chunked',
    },
    signal: AbortSignal.timeout(TIMEOUT_MS),
  };
  const response = await new Promise((resolve, reject) => {
    request(options, resolve).on('error', reject).end(JSON.stringify(body));
  });
  const object = JSON.parse(await text(response));
  const status = response.statusCode;
  if (status < 300) return object;
  throw Object.assign(new Error(`${method} ${path}: ${object.message}`), { status });
}
