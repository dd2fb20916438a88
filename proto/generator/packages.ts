// The code for the file of a package, with its services, and for the table of all methods.
import { enumCode, messageCode } from './messages.js';
import type { Field, Message, Method, Package, Service, TypeName } from './schema.js';

/** What generated code may import from src/rpc/message.ts. */
const RUNTIME = ['defineMessage', 'EMPTY', 'type EnumType', 'type Input', 'type MessageType'];

export function packageCode(source: Package): string {
  const body = [
    ...source.enums.map(enumCode),
    ...source.messages.map(messageCode),
    ...source.services.map(serviceCode),
  ].join('');
  const isUsed = (name: string): boolean => new RegExp(`\\b${name}\\b`).test(body);
  const runtime = RUNTIME.filter((name) => isUsed(name.replace('type ', '')));
  return [
    importLine(runtime, '../message.js'),
    source.services.length > 0 ? importLine(['defineMethod'], '../service.js') : '',
    ...importsOfOtherPackages(source),
    body,
  ].join('');
}

export function methodTableCode(packages: readonly Package[]): string {
  const namesOf = ({ services }: Package): string[] => services.map(({ name }) => `${name}Service`);
  const imports = packages
    .filter(({ services }) => services.length > 0)
    .map((source) => importLine(namesOf(source), `./${source.name}.js`));
  const entries = 'Object.values<Method>(service).map((method) => [method.path, method])';
  return `import type { Method } from '../service.js';
${imports.join('')}
const SERVICES = [${packages.flatMap(namesOf).join(', ')}];

/** Every method of the files in proto/, by path. */
export const METHODS: ReadonlyMap<string, Method> = new Map(
  SERVICES.flatMap((service) => ${entries}),
);
`;
}

function importLine(names: readonly string[], path: string): string {
  return `import { ${names.join(', ')} } from '${path}';\n`;
}

function importsOfOtherPackages({ name, messages, services }: Package): string[] {
  const methods = services.flatMap((service) => service.methods);
  const used = [
    ...messages.flatMap(allFields).flatMap(typesUsedBy),
    ...methods.flatMap(({ request, response }) => [request, response]),
  ].filter(({ packageName }) => packageName !== name);
  return [...new Set(used.map(({ packageName }) => packageName))].map((other) => {
    const types = used.filter(({ packageName }) => packageName === other);
    const identifiers = new Set(types.map(({ identifier }) => identifier));
    return importLine([...identifiers].sort(), `./${other}.js`);
  });
}

function allFields({ messages, fields }: Message): Field[] {
  return [...messages.flatMap(allFields), ...fields];
}

/** The code of a field of an enum type uses the description of the enum. */
function typesUsedBy({ kind, typeName }: Field): TypeName[] {
  if (!typeName) return [];
  return [kind === 'enum' ? { ...typeName, identifier: `${typeName.identifier}Type` } : typeName];
}

function serviceCode({ name, fullName, methods }: Service): string {
  const lines = methods.map((method) => {
    const path = quote(`/${fullName}/${method.name}`);
    const messages = `${method.request.identifier}, ${method.response.identifier}`;
    return `  ${method.name}: defineMethod(${path}, ${messages}, ${methodOptions(method)}),`;
  });
  return `\nexport const ${name}Service = {\n${lines.join('\n')}\n};\n`;
}

function methodOptions({ clientStreams, serverStreams, rules }: Method): string {
  const options = [
    clientStreams && 'clientStreams: true',
    serverStreams && 'serverStreams: true',
    rules.access && `access: ${quote(rules.access)}`,
    rules.audit && `audit: ${quote(rules.audit)}`,
    rules.log && `log: ${list(rules.log)}`,
    rules.http && `http: ${list(rules.http)}`,
    rules.read_only && 'readOnly: true',
    rules.on_learner && 'onLearner: true',
    rules.local && 'local: true',
    rules.blocking && 'blocking: true',
    rules.batched && 'batched: true',
  ];
  return `{ ${options.filter(Boolean).join(', ')} }`;
}

function list(texts: string | readonly string[]): string {
  return `[${[texts].flat().map(quote).join(', ')}]`;
}

function quote(text: string): string {
  return `'${text.replaceAll("'", "\\'")}'`;
}
