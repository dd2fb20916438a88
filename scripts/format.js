// `npm run format` formats the changed files, and `npm run format -- --all` all files.
import './require-install.js';
import { execSync } from 'node:child_process';
import process from 'node:process';
import { changedFiles, quoted } from './changed-files.js';

const { ESLint } = await import('eslint');
const { default: tseslint } = await import('typescript-eslint');

const files = process.argv.includes('--all') ? ['.'] : changedFiles();
if (files.length === 0) process.exit();
const runPrettier = () =>
  execSync(`prettier --write --ignore-unknown --log-level=warn ${quoted(files)}`);

// Prettier runs first, because an `if` needs braces once it is wrapped.
runPrettier();
const eslint = new ESLint({
  fix: true,
  fixTypes: ['layout', 'suggestion'],
  // Loading the types takes most of ESLint's time, and formatting does not need them.
  overrideConfig: tseslint.configs.disableTypeChecked,
});
await ESLint.outputFixes(await eslint.lintFiles(files));
runPrettier();
