// Prints the zone of this pod's node. If the API call keeps failing, it prints nothing, so that the
// member starts without a zone rather than not at all.
import { env, stderr, stdout } from 'node:process';
import { setTimeout as sleep } from 'node:timers/promises';
import { callApi } from './api.mjs';

const ATTEMPTS = 3;
const RETRY_MS = 2000;

for (let attempt = 1; attempt <= ATTEMPTS; attempt++) {
  try {
    const node = await callApi('GET', `/api/v1/nodes/${env.ZONE_NODE}`);
    // If the node has no zone label, use the node's name, because its members fail together.
    stdout.write(node.metadata.labels?.[env.ZONE_LABEL] || env.ZONE_NODE);
    break;
  } catch (error) {
    stderr.write(`failed to read the zone (attempt ${attempt} of ${ATTEMPTS}): ${error.message}\n`);
    await sleep(RETRY_MS);
  }
}
