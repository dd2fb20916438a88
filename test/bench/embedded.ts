import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

const APPLICATION = 'test/bench/application.js';

/** The resident memory of a small application with a single member, in a process of its own. */
export function measureApplication(calls: number, outstanding: number): string {
  const dataDir = mkdtempSync(join(tmpdir(), 'raftkv-bench-'));
  try {
    const args = [APPLICATION, dataDir, String(calls), String(outstanding)];
    const memory = execFileSync(process.execPath, args, { encoding: 'utf8' }).trim();
    return `memory for ${calls} calls, ${outstanding} under way: ${memory}`;
  } finally {
    rmSync(dataDir, { recursive: true, force: true });
  }
}
