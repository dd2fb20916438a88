/* Formats the commands that we print for copying: for PowerShell on Windows, otherwise for sh. */

/** The web console uses this file too, and a browser has no `process`. */
const isPowerShell = (): boolean =>
  (globalThis as { process?: { platform: string } }).process?.platform === 'win32';

/** Quotes an argument if the shell would otherwise split or expand it. */
export function shellWord(text: string): string {
  const plain = isPowerShell() ? /^[\w.:=/\\-]+$/ : /^(?!=)[\w.,:=@/-]+$/;
  return plain.test(text) ? text : quoted(text);
}

/** Returns the command that sets an environment variable. */
export function shellExport(name: string, value: string): string {
  return isPowerShell() ? `$env:${name}=${quoted(value)}` : `export ${name}=${shellWord(value)}`;
}

function quoted(text: string): string {
  // PowerShell also takes typographic quotation marks for quotes.
  if (isPowerShell()) return `'${text.replace(/['\u2018-\u201b]/g, '$&$&')}'`;
  return `'${text.replaceAll("'", "'\\''")}'`;
}
