// Reads the proto files and writes src/rpc/generated: types, codecs and methods for each package.
//
// How messages look in TypeScript:
// - Fields have their JSON names: range_end is rangeEnd, ID stays ID. Nested types are joined as
//   in Go: RangeRequest_SortOrder.
// - 64-bit integers are numbers; those beyond 2^53 become the nearest safe one. Fields with the
//   option `jstype = JS_STRING`, such as ids and leases, are bigint.
// - Keys of requests (key, range_end and name, if they are bytes) are strings with one character
//   per byte. Other bytes are Buffers.
// - A field of a message type is undefined when it is absent. A oneof is
//   { case: 'fieldName', value }, or undefined.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { header, writeFolder } from './files.js';
import { methodTableCode, packageCode } from './packages.js';
import { readPackages } from './schema.js';

/**
 * @param root the folder with package.json
 * @param commit see proto/commit.js
 */
export function generate(root: string, commit: string): void {
  const packages = readPackages(join(root, 'proto'));
  const files = new Map([['methods.ts', `${header()}${methodTableCode(packages)}`]]);
  for (const source of packages) {
    files.set(`${source.name}.ts`, header(` from package ${source.name}`) + packageCode(source));
  }
  writeFolder(join(root, 'src/rpc/generated'), files);
  const constants = new Map([['constants.ts', header() + constantsCode(root, commit)]]);
  writeFolder(join(root, 'src/lib/generated'), constants);
}

/** The constants are generated because raftkv cannot read its package.json when it is bundled. */
function constantsCode(root: string, commit: string): string {
  const manifest = readFileSync(join(root, 'package.json'), 'utf8');
  const { version } = JSON.parse(manifest) as { readonly version: string };
  return `/** Version of raftkv, from package.json. */
export const VERSION: string = ${JSON.stringify(version)};
/** The commit of this build, see proto/commit.js. */
export const COMMIT: string = ${JSON.stringify(commit)};
`;
}
