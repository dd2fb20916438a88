// Reads the files of this folder and writes src/rpc/generated/: types, codecs and methods for each
// package. `npm run build`, the type check and the tests run it: node proto/generate.js
//
// How messages look in TypeScript:
// - Fields have their JSON names: range_end is rangeEnd, ID stays ID. Types in types are joined as
//   in Go: RangeRequest_SortOrder.
// - 64-bit integers are numbers, those beyond 2^53 brought to the nearest safe one. Ids and leases,
//   told by their names, are bigint unless the field has the option jstype = JS_NUMBER.
// - Keys of requests (fields key, range_end, and name if it is bytes) are strings with one
//   character per byte; other bytes are Buffers.
// - A field of a message type is undefined when it is absent. A oneof is { case: 'fieldName', value
//   }, or undefined.
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import process from 'node:process';
import { fileURLToPath, pathToFileURL } from 'node:url';
import { loadSync } from '@grpc/proto-loader';
import descriptor from 'protobufjs/ext/descriptor/index.js';

const PROTO = dirname(fileURLToPath(import.meta.url));
const TARGET = join(PROTO, '..', 'src', 'rpc', 'generated');

const ID = /(^|_)(id|ids|lease|leader|voters|learners)$|IDs?$/;
const KEY = /^(key|range_end)$/;

/** FieldDescriptorProto.Type: its name, and how the generated code reads, writes and types it. */
const SCALARS = {
  3: { kind: 'int64', id: 'int64' },
  4: { kind: 'uint64', id: 'uint64' },
  5: { kind: 'int32' },
  6: { kind: 'fixed64', id: 'fixed64' },
  8: { kind: 'bool' },
  9: { kind: 'string' },
  12: { kind: 'bytes' },
  13: { kind: 'uint32' },
};
const MESSAGE = 11;
const ENUM = 14;
const REPEATED = 3;
/** FieldOptions.JSType */
const JS_NUMBER = 2;

/** The packages of our own files, with absolute type names, which the loader leaves out. */
export function readPackages() {
  const sources = readdirSync(PROTO).filter(
    (file) => file.endsWith('.proto') && file !== 'options.proto',
  );
  const definitions = loadSync(sources, { includeDirs: [PROTO], keepCase: true });
  const services = Object.entries(definitions).filter(
    ([, definition]) => !('format' in definition),
  );
  const [anyMethod] = Object.values(services[0][1]);
  const files = anyMethod.requestType.fileDescriptorProtos
    .map((bytes) => descriptor.FileDescriptorProto.decode(bytes))
    .filter((file) => file.package !== 'google.protobuf' && file.package !== 'raftkv');
  const types = new Map();
  const collect = (scope, names, file) => {
    for (const one of [...(scope.messageType ?? scope.nestedType ?? []), ...scope.enumType]) {
      const path = [...names, one.name];
      types.set(`${file.package}.${path.join('.')}`, {
        file,
        typeName: path.join('_'),
        isEnum: one.value !== undefined,
      });
      if (one.nestedType) collect(one, path, file);
    }
  };
  for (const file of files) collect(file, [], file);
  /** The absolute name of what `name` means within `scope`. */
  const resolve = (name, scope) => {
    const parts = name.startsWith('.') ? [] : scope.split('.');
    for (let length = parts.length; length >= 0; length--) {
      const full = [...parts.slice(0, length), name.replace(/^\./, '')].join('.');
      if (types.has(full)) return `.${full}`;
    }
    throw new Error(`${name}, used in ${scope}, is declared in none of the files`);
  };
  for (const file of files) {
    const visit = (message, scope) => {
      const full = `${scope}.${message.name}`;
      for (const field of message.field) {
        if (field.typeName) field.typeName = resolve(field.typeName, full);
      }
      for (const nested of message.nestedType) visit(nested, full);
    };
    for (const message of file.messageType) visit(message, file.package);
    for (const service of file.service) {
      for (const method of service.method) {
        method.inputType = resolve(method.inputType, file.package);
        method.outputType = resolve(method.outputType, file.package);
      }
    }
  }
  return { files, types, definitions };
}

const camel = (name) => name.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
const quote = (text) => `'${text.replaceAll("'", "\\'")}'`;

class PackageWriter {
  #imports = new Map();
  #lines = [];

  constructor(file, types, definitions) {
    this.file = file;
    this.types = types;
    this.definitions = definitions;
  }

  text() {
    for (const one of this.file.enumType) this.#enum(one, []);
    for (const one of this.file.messageType) this.#message(one, []);
    for (const one of this.file.service) this.#service(one);
    const imports = [...this.#imports].map(
      ([from, names]) => `import { ${[...names].sort().join(', ')} } from './${from}.js';\n`,
    );
    const body = this.#lines.join('');
    const used = (names) => names.filter((name) => new RegExp(`\\b${name}\\b`).test(body));
    const runtime = used(['defineMessage', 'EMPTY', 'EnumType', 'Input', 'MessageType'])
      .map((name) => (/Type$|Input/.test(name) ? `type ${name}` : name))
      .join(', ');
    return [
      `// Generated by proto/generate.js from package ${this.file.package}. Do not edit.\n`,
      `import { ${runtime} } from '../message.js';\n`,
      this.file.service.length > 0 ? "import { defineMethod } from '../service.js';\n" : '',
      ...imports,
      body,
    ].join('');
  }

  #nameOf(typeName) {
    const type = this.types.get(typeName.slice(1));
    if (type.file !== this.file) {
      const names = this.#imports.get(type.file.package) ?? new Set();
      this.#imports.set(type.file.package, names.add(type.typeName));
    }
    return type.typeName;
  }

  #enum({ name, value }, path) {
    const typeName = [...path, name].join('_');
    const values = value.map((one) => `${one.name}: ${one.number ?? 0}`).join(', ');
    this.#lines.push(`
export const ${typeName} = { ${values} } as const;
export type ${typeName} = number;
export const ${typeName}Type: EnumType = { name: '${this.file.package}.${typeName}', values: ${typeName} };
`);
  }

  #message(message, outer) {
    const path = [...outer, message.name];
    for (const one of message.enumType) this.#enum(one, path);
    for (const one of message.nestedType) this.#message(one, path);
    const name = path.join('_');
    const fullName = `${this.file.package}.${path.join('.')}`;
    const isRequest = !this.file.package.startsWith('mvcc') && !/Response$/.test(message.name);
    const fields = message.field.map((field) => this.#field(field, message, isRequest));
    const plain = fields.filter((field) => field.oneof === null);
    const oneofs = [...new Set(fields.flatMap(({ oneof }) => oneof ?? []))];
    const membersOf = (oneof) => fields.filter((field) => field.oneof === oneof);

    const properties = [
      ...plain.map((field) => `  readonly ${field.property}: ${field.type};`),
      ...oneofs.map((oneof) => {
        const cases = membersOf(oneof).map(
          (one) => `{ readonly case: '${one.property}'; readonly value: ${one.single} }`,
        );
        return `  readonly ${camel(oneof)}: ${[...cases, 'undefined'].join(' | ')};`;
      }),
    ];
    const variables = [
      ...plain.map(
        (field) =>
          `    ${field.isRepeated ? 'const' : 'let'} ${field.variable}: ` +
          `${field.local} = ${field.initial};`,
      ),
      ...oneofs.map((oneof) => `    let ${camel(oneof)}: ${name}['${camel(oneof)}'];`),
    ];
    const cases = fields.flatMap((field) => field.cases);
    const results = [
      ...plain.map(({ property, variable }) =>
        property === variable ? property : `${property}: ${variable}`,
      ),
      ...oneofs.map(camel),
    ];
    const writes = [
      ...plain.map((field) => `    ${field.write(`message.${field.property}`)}`),
      ...oneofs.flatMap((oneof) => {
        const value = `message.${camel(oneof)}`;
        const arms = membersOf(oneof).map(
          (one) =>
            `      case '${one.property}':\n        ${one.write(`${value}.value`, true)}\n` +
            '        break;',
        );
        return [`    switch (${value}?.case) {`, ...arms, '    }'];
      }),
    ];
    const table = fields.map((field) => `    ${field.description},`);
    const hasFields = fields.length > 0;
    this.#lines.push(`
${hasFields ? `export interface ${name} {\n${properties.join('\n')}\n}` : `export type ${name} = Record<never, never>;`}
export const ${name}: MessageType<${name}> = defineMessage<${name}>({
  name: '${fullName}',
  fields: () => [${hasFields ? `\n${table.join('\n')}\n  ` : ''}],
  read(reader) {
${variables.join('\n')}
    while (!reader.atEnd()) {
      const tag = reader.tag('${message.name}');
      ${
        hasFields
          ? `switch (tag) {
${cases.join('\n')}
        default:
          reader.skip(tag);
      }`
          : 'reader.skip(tag);'
      }
    }
    return { ${results.join(', ')} };
  },
  write(${hasFields ? 'writer, message: Input<' + name + '>' : ''}) {
${hasFields ? writes.join('\n') : ''}
  },
});
`);
  }

  #field(
    { name, number, type, typeName, label, oneofIndex, proto3Optional, options },
    message,
    isRequest,
  ) {
    const property = camel(name);
    const isRepeated = label === REPEATED;
    const hasOneof =
      Object.hasOwn(arguments[0], 'oneofIndex') && oneofIndex !== null && oneofIndex !== undefined;
    const oneofName = hasOneof ? message.oneofDecl[oneofIndex].name : null;
    // What `optional` stands for: a oneof of one field, whose name begins with an underscore.
    const isOptional = proto3Optional === true || oneofName?.startsWith('_') === true;
    const oneof = isOptional ? null : oneofName;
    const variable = ['case', 'default', 'delete', 'in', 'new', 'number', 'reader', 'tag'].includes(
      property,
    )
      ? `${property}Value`
      : property;
    const isMessage = type === MESSAGE;
    const isEnum = type === ENUM;
    const scalar = SCALARS[type];
    const isId = scalar?.id !== undefined && ID.test(name) && options?.jstype !== JS_NUMBER;
    const isKey = type === 12 && isRequest && (KEY.test(name) || name === 'name');
    const ref = isMessage || isEnum ? this.#nameOf(typeName) : null;
    const fixed = type === 6;

    const single = isMessage
      ? ref
      : isEnum
        ? 'number'
        : isId
          ? 'bigint'
          : isKey
            ? 'string'
            : ({ bool: 'boolean', string: 'string', bytes: 'Buffer' }[scalar.kind] ?? 'number');
    const reading = isMessage
      ? null
      : isEnum
        ? 'reader.int32()'
        : isId
          ? `reader.${scalar.id}()`
          : isKey
            ? 'reader.key()'
            : `reader.${{ int64: 'int53', uint64: 'int53', fixed64: 'fixed53' }[scalar.kind] ?? scalar.kind}()`;
    const wireType = isMessage || ['string', 'bytes'].includes(scalar?.kind) ? 2 : fixed ? 1 : 0;
    const tag = number * 8 + wireType;
    const store = (value) => {
      if (oneof) return `${camel(oneof)} = { case: '${property}', value: ${value} };`;
      return isRepeated ? `${variable}.push(${value});` : `${variable} = ${value};`;
    };
    const cases = [
      isMessage
        ? `        case ${tag}:\n          ${store(`reader.message(${ref})`)}\n          break;`
        : `        case ${tag}:\n          ${store(reading)}\n          break;`,
    ];
    if (isRepeated && wireType !== 2) {
      cases.push(`        case ${number * 8 + 2}: {
          const outerEnd = reader.enter();
          while (!reader.atEnd()) ${store(reading)}
          reader.leave(outerEnd);
          break;
        }`);
    }
    const method = isEnum
      ? 'int53'
      : isId
        ? fixed
          ? 'fixed64'
          : 'int64'
        : isKey
          ? 'key'
          : ({
              int64: 'int53',
              uint64: 'int53',
              int32: 'int53',
              uint32: 'int53',
              fixed64: 'fixed53',
            }[scalar?.kind] ?? scalar?.kind);
    const present = (isPresent) => (isPresent || isOptional ? ', true' : '');
    const write = (value, isPresent = false) => {
      if (isRepeated) {
        if (isMessage) {
          return `for (const one of ${value} ?? []) writer.message(${number}, ${ref}, one);`;
        }
        if (wireType === 2) {
          return `for (const one of ${value} ?? []) writer.${method}(${number}, one, true);`;
        }
        return `writer.${fixed ? 'packedFixed64' : 'packed'}(${number}, ${value});`;
      }
      if (isMessage) return `writer.message(${number}, ${ref}, ${value});`;
      return `writer.${method}(${number}, ${value}${present(isPresent)});`;
    };
    const kind = isMessage ? 'message' : isEnum ? 'enum' : scalar.kind;
    const more = [
      isRepeated ? 'isRepeated: true' : '',
      oneof ? `oneof: '${camel(oneof)}'` : '',
      isId ? 'isBig: true' : '',
      isKey ? 'isKey: true' : '',
      isMessage ? `message: ${ref}` : isEnum ? `enumType: ${ref}Type` : '',
    ].filter(Boolean);
    if (isEnum) this.#nameOfEnumType(typeName, ref);
    return {
      property,
      variable,
      isRepeated,
      oneof,
      single,
      type: isRepeated
        ? `readonly ${single}[]`
        : isMessage || isOptional
          ? `${single} | undefined`
          : single,
      local: isRepeated
        ? `${single}[]`
        : isMessage || isOptional
          ? `${single} | undefined`
          : single,
      initial: isRepeated
        ? '[]'
        : isMessage || isOptional
          ? 'undefined'
          : ({ bigint: '0n', string: "''", boolean: 'false', Buffer: 'EMPTY' }[single] ?? '0'),
      cases,
      write,
      description:
        `{ name: '${name}', property: '${property}', number: ${number}, kind: ` +
        `'${kind}'${more.map((one) => `, ${one}`).join('')} }`,
    };
  }

  #nameOfEnumType(typeName, ref) {
    const type = this.types.get(typeName.slice(1));
    if (type.file !== this.file) this.#imports.get(type.file.package).add(`${ref}Type`);
  }

  #service({ name, method }) {
    const fullName = `${this.file.package}.${name}`;
    const definition = this.definitions[fullName];
    const methods = method.map((one) => {
      const rules = definition[one.name].options['(raftkv.method)'] ?? {};
      const options = [
        ...(one.clientStreaming ? ['clientStreams: true'] : []),
        ...(one.serverStreaming ? ['serverStreams: true'] : []),
        ...['access', 'audit'].flatMap((rule) =>
          rules[rule] ? [`${rule}: ${quote(rules[rule])}`] : [],
        ),
        ...['log', 'http'].flatMap((rule) =>
          rules[rule] ? [`${rule}: [${[rules[rule]].flat().map(quote).join(', ')}]`] : [],
        ),
        ...['read_only', 'on_learner', 'local', 'blocking'].flatMap((rule) =>
          rules[rule] ? [`${camel(rule)}: true`] : [],
        ),
      ];
      const messages = `${this.#nameOf(one.inputType)}, ${this.#nameOf(one.outputType)}`;
      return (
        `  ${one.name}: defineMethod('/${fullName}/${one.name}', ${messages}, ` +
        `{ ${options.join(', ')} }),`
      );
    });
    this.#lines.push(`\nexport const ${name}Service = {\n${methods.join('\n')}\n};\n`);
  }
}

export function generate() {
  const { files, types, definitions } = readPackages();
  mkdirSync(TARGET, { recursive: true });
  const written = new Map(
    files.map((file) => [`${file.package}.ts`, new PackageWriter(file, types, definitions).text()]),
  );
  const services = files.filter((file) => file.service.length > 0);
  const namesOf = (file) => file.service.map(({ name }) => `${name}Service`);
  written.set(
    'methods.ts',
    `// Generated by proto/generate.js. Do not edit.
import type { Method } from '../service.js';
${services.map((file) => `import { ${namesOf(file).join(', ')} } from './${file.package}.js';`).join('\n')}

const SERVICES = [${services.flatMap(namesOf).join(', ')}];

/** Every method of the files in proto/, by path. */
export const METHODS: ReadonlyMap<string, Method> = new Map(
  SERVICES.flatMap((service) => Object.values<Method>(service).map((method) => [method.path, method])),
);
`,
  );
  for (const name of readdirSync(TARGET)) {
    if (!written.has(name)) rmSync(join(TARGET, name), { force: true });
  }
  for (const [name, text] of written) writeIfChanged(join(TARGET, name), text);
  writeConstants();
}

/**
 * Writes what raftkv would otherwise read from files: an application that bundles raftkv does not
 * have them.
 */
function writeConstants() {
  const require = createRequire(import.meta.url);
  const folder = join(PROTO, '..', 'src', 'lib', 'generated');
  mkdirSync(folder, { recursive: true });
  writeIfChanged(
    join(folder, 'constants.ts'),
    `// Generated by proto/generate.js. Do not edit.
/** Version of raftkv, from package.json. */
export const VERSION: string = ${JSON.stringify(require('../package.json').version)};
/** The package bcryptjs as a CommonJS module, with its licence. */
export const BCRYPT_SOURCE: string = ${JSON.stringify(readFileSync(require.resolve('bcryptjs'), 'utf8'))};
`,
  );
}

/** Leaves the time of change of what is the same, for compilers that look at it. */
function writeIfChanged(path, text) {
  try {
    if (readFileSync(path, 'utf8') === text) return;
  } catch (error) {
    if (error.code !== 'ENOENT') throw error;
  }
  writeFileSync(path, text);
}

if (import.meta.url === pathToFileURL(process.argv[1] ?? '').href) generate();
