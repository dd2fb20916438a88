/* The commands and the web console describe backups in the same words. */

/** See `BackupStatus` in proto/status.proto. */
interface MemberBackups {
  /** Of the member. */
  readonly name: string;
  readonly ageSeconds: number;
  readonly error: string;
  readonly errorAgeSeconds: number;
  readonly isFailing: boolean;
  readonly warning: string;
}

/** @param members those with `--backup-dir`. Returns null without any */
export function summarizeBackups(members: readonly MemberBackups[]) {
  if (members.length === 0) return null;
  const ages = members.map(({ ageSeconds }) => ageSeconds).filter((age) => age >= 0);
  const failing = members.filter(({ isFailing }) => isFailing);
  const [latest] = (failing.length > 0 ? failing : members)
    .filter(({ error }) => error !== '')
    .sort((a, b) => a.errorAgeSeconds - b.errorAgeSeconds);
  const facts = [
    failing.length > 0 && `backups fail at ${failing.map(({ name }) => name).join(', ')}`,
    ages.length > 0 ? `last good backup ${ago(Math.min(...ages))}` : 'no good backup yet',
    latest && `last error ${ago(latest.errorAgeSeconds)} at ${latest.name}: ${latest.error}`,
  ];
  const warnings = [...new Set(members.map(({ warning }) => warning))]
    .filter((warning) => warning !== '')
    .map((warning) => {
      const names = members.filter((one) => one.warning === warning).map(({ name }) => name);
      const risk = 'after a loss of all data, the cluster may not return from its last backup';
      return `${risk}; at ${names.join(', ')}, ${warning}`;
    });
  return { isFailing: failing.length > 0, text: facts.filter(Boolean).join('; '), warnings };
}

/** See `AutomaticRestore` in proto/store.proto. */
interface AutomaticRestore {
  readonly timeMs: number;
  readonly backup: string;
  readonly keys: number;
}

export function describeRestore({ timeMs, backup, keys }: AutomaticRestore): string {
  const time = new Date(timeMs).toISOString().replace(/\.\d+/, '');
  return (
    `at ${time} the cluster had no data and restored ${backup} (keys: ${keys}); ` +
    'all changes after that backup are lost'
  );
}

function ago(seconds: number): string {
  const units = { d: 86_400, h: 3_600, min: 60 };
  const [unit, size] = Object.entries(units).find(([, one]) => seconds >= 2 * one) ?? ['s', 1];
  return `${Math.floor(seconds / size)} ${unit} ago`;
}
