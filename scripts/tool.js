// Compiles and runs FOLDER/main.ts: node scripts/tool.js test/simulation --seeds 60
//
// Compilers like tsx, which work while a program runs, wrap every function. That would slow the
// simulator by a tenth.
import { rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import process from 'node:process';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { compiled } from './compiled.js';
import { findEtcd } from './etcd.js';

process.setSourceMapsEnabled(true);
findEtcd();
const [name] = process.argv.splice(2, 1);
const folder = await compiled(dirname(dirname(fileURLToPath(import.meta.url))));
process.once('exit', () => rmSync(folder, { recursive: true }));
const script = join(folder, name, 'main.js');
process.argv[1] = script;
await import(pathToFileURL(script).href);
