import { type EffectiveOption, effectiveOptions } from '../../config/config.js';
import { formatId } from '../../lib/ids.js';
import { TlsFileError } from '../../tls/certificate-files.js';
import { type Command, defineCommand } from '../command.js';
import { commandError, ExitCode } from '../failure.js';
import { toggle } from '../flags.js';
import { textLines, writeResult } from '../output.js';

// Loaded lazily, because installation.js imports much of the server.
const installation = () => import('../installation.js');

const check = defineCommand({
  usage: 'config check [file]',
  description:
    'Validates the configuration of `raftkv server` without starting a member. Reads the ' +
    'configuration file, environment variables, flags, certificates and keys. To test access to ' +
    '--backup-dir, it writes, reads and removes a small file there. Accepts all flags of ' +
    '`raftkv server`.',
  flags: { 'skip-backups': toggle('do not test access to --backup-dir') },
  examples: [
    'raftkv config check /etc/raftkv/n1.yaml  # before a restart',
    'raftkv config check --name n1 --listen-peer-urls http://0.0.0.0:2380',
  ],
  hasServerFlags: true,
  async run(call) {
    const { checkKeyFiles, readConfig, tryBackupDir } = await installation();
    const { identityAtStart } = await import('../../server/data-directory.js');
    const { config, warnings: optionWarnings } = await readConfig(call);
    await checkKeyFiles(config).catch((thrown: unknown) => {
      // Report a bad TLS file as a failed check (exit code 1). Other commands report it as a bad
      // argument (exit code 128).
      throw thrown instanceof TlsFileError ? commandError(thrown.message) : thrown;
    });
    const ids = await identityAtStart(config);
    const warnings = [...optionWarnings];
    const tried = call.flags['skip-backups'] ? [] : await tryBackupDir(config);
    for (const { level, found, advice } of tried) {
      if (level === 'error') throw commandError(`${found}; ${advice}`);
      if (level === 'warning') warnings.push(`${found}; ${advice}`);
    }
    const [member, cluster] = ids ? [formatId(ids.memberId), formatId(ids.clusterId)] : [];
    const plan = config.selfManagement ? 'will join or bootstrap a cluster' : 'will join a cluster';
    const detail = ids ? `(${member}) in cluster ${cluster}` : plan;
    await writeResult(call.globals, { ok: true, name: config.name, member, cluster, warnings }, [
      ...warnings.map((warning) => `warning: ${warning}\n`),
      `ok: member ${config.name} ${detail}\n`,
    ]);
  },
});

const print = defineCommand({
  usage: 'config print [file]',
  description:
    'Prints the value and the source of every option of `raftkv server`. A source is a flag, ' +
    'an environment variable, a line of the ' +
    'configuration file, or the default. The output is a valid configuration file. ' +
    'Accepts all flags of `raftkv server`.',
  flags: { changed: toggle('show only options that are set') },
  examples: [
    'raftkv config print /etc/raftkv/n1.yaml',
    'raftkv config print --changed --config-file n1.yaml --quota-backend-bytes 8589934592',
  ],
  hasServerFlags: true,
  async run(call) {
    const read = await (await installation()).readConfig(call);
    const all = effectiveOptions(read, read.config);
    const shown = call.flags.changed ? all.filter(({ source }) => source !== 'default') : all;
    await writeResult(call.globals, shown, shown.map(yamlLine));
  },
});

function yamlLine({ flag, value, source }: EffectiveOption): string {
  if (value === null) return `# ${flag}:\n`;
  // Quotes text that YAML would not read as a string.
  const isPlain = /^[A-Za-z0-9_./][\w./:=,+%[\]-]*$/.test(value) && !value.endsWith(':');
  return `${flag}: ${isPlain ? value : JSON.stringify(value)}  # ${source}\n`;
}

const doctor = defineCommand({
  usage: 'doctor [file]',
  description:
    'Checks an installation for problems and suggests how to fix them. Checks the cluster at ' +
    "--endpoints. If you give the options of a member, it also checks that member's " +
    'configuration, certificates, data directory, disk, backups, ports and peers. Accepts all ' +
    'flags of `raftkv server`. Writes a small temporary file to measure the speed of the disk. ' +
    'Exits with code 1 if it finds an error.',
  examples: [
    'raftkv doctor',
    'raftkv doctor /etc/raftkv/n1.yaml  # also checks the member with this configuration',
  ],
  hasServerFlags: true,
  async run(call) {
    const { examine } = await import('../doctor.js');
    const findings = await examine(call);
    const isOk = findings.every(({ level }) => level !== 'error');
    const lines = findings.map(
      ({ check, level, found, advice }) =>
        `${level.padEnd(7)}  ${check.padEnd(14)}  ${found}${advice && `; ${advice}`}`,
    );
    await writeResult(call.globals, { ok: isOk, findings }, textLines(lines));
    return isOk ? ExitCode.ok : ExitCode.error;
  },
});

export const configCommands: readonly Command[] = [check, print, doctor];
