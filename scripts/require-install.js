// Ends the process with advice if the development dependencies are missing. Node.js resolves static
// imports before it runs any module, so a script that uses this file loads packages with import().
import console from 'node:console';
import process from 'node:process';

try {
  import.meta.resolve('esbuild');
} catch {
  console.error('The development dependencies are not installed; run `npm ci` first');
  process.exit(1);
}
