import { signal } from '@preact/signals';
import { formatError, stream } from '../../data/api.js';
import { toUint8Array } from '../../data/bytes.js';
import { size } from '../../data/format.js';
import { DialogButton, openDialog } from '../../parts/dialog.js';

const backupProgress = signal('');

export function BackupButton() {
  return (
    <DialogButton
      label="Backup"
      title="Download a backup"
      action="Download"
      command="raftkv snapshot save backup.db"
      onSubmit={downloadBackup}
    >
      <p>
        The backup contains all keys with their history, leases, users and roles, as stored by the
        member that serves this page. <strong>The file is not encrypted</strong>, even if scheduled
        backups are.
      </p>
      <p aria-live="polite">{backupProgress}</p>
    </DialogButton>
  );
}

/** Closing the dialog cancels the download. */
async function downloadBackup(): Promise<void> {
  const closed = new AbortController();
  const unsubscribe = openDialog.subscribe((dialog) => dialog ?? closed.abort());
  const chunks = stream<{ readonly blob: string }>('maintenance/snapshot', {}, closed.signal);
  const parts: Blob[] = [];
  let bytes = 0;
  try {
    for await (const { blob } of chunks) {
      const part = new Blob([toUint8Array(atob(blob))]);
      parts.push(part);
      bytes += part.size;
      backupProgress.value = `${size(bytes)} received …`;
    }
  } catch (cause) {
    throw new Error(`${formatError(cause)} No file was saved.`, { cause });
  } finally {
    unsubscribe();
    backupProgress.value = '';
  }
  const link = document.createElement('a');
  link.href = URL.createObjectURL(new Blob(parts));
  link.download = `raftkv-${new Date().toISOString().slice(0, 16).replace(':', '')}.db`;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}
