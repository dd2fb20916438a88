// Prints the zone of the node of this pod. A member without a zone is better than none, so after a
// few failures it prints nothing.
import { env, stderr, stdout } from 'node:process';
import { setTimeout as sleep } from 'node:timers/promises';
import { callApi } from './api.mjs';

const ATTEMPTS = 3;
const RETRY_MS = 2000;

for (let attempt = 1; attempt <= ATTEMPTS; attempt++) {
  try {
    const node = await callApi('GET', `/api/v1/nodes/${env.ZONE_NODE}`);
    // The members on a node without the label still fail together.
    stdout.write(node.metadata.labels?.[env.ZONE_LABEL] || env.ZONE_NODE);
    break;
  } catch (error) {
    stderr.write(`failed to read the zone (attempt ${attempt} of ${ATTEMPTS}): ${error.message}\n`);
    await sleep(RETRY_MS);
  }
}
