// Reads the proto files into the plain description from which the other files write code.
import { readdirSync } from 'node:fs';
import { loadSync, type PackageDefinition, type ServiceDefinition } from '@grpc/proto-loader';
import descriptor from 'protobufjs/ext/descriptor/index.js';

export interface Package {
  readonly name: string;
  readonly enums: readonly Enum[];
  readonly messages: readonly Message[];
  readonly services: readonly Service[];
}

/** A message or an enum. */
export interface TypeName {
  readonly packageName: string;
  /** As in the proto files: `etcdserverpb.RangeRequest.SortOrder`. */
  readonly fullName: string;
  /** In TypeScript: `RangeRequest_SortOrder`. */
  readonly identifier: string;
}

export interface Enum extends TypeName {
  readonly values: readonly { readonly name: string; readonly number: number }[];
}

export interface Message extends TypeName {
  /** Without the package and the outer messages. */
  readonly name: string;
  readonly fields: readonly Field[];
  readonly enums: readonly Enum[];
  readonly messages: readonly Message[];
}

export interface Field {
  readonly name: string;
  readonly number: number;
  /** `int64`, `bytes` and so on, `message` or `enum`. */
  readonly kind: string;
  /** Only for a message or an enum. */
  readonly typeName: TypeName | undefined;
  readonly isRepeated: boolean;
  readonly isOptional: boolean;
  readonly oneof: string | undefined;
  /** It has the option `jstype = JS_STRING`: its values do not fit into a number. */
  readonly isBig: boolean;
}

export interface Service {
  readonly name: string;
  readonly fullName: string;
  readonly methods: readonly Method[];
}

export interface Method {
  readonly name: string;
  readonly request: TypeName;
  readonly response: TypeName;
  readonly clientStreams: boolean;
  readonly serverStreams: boolean;
  readonly rules: MethodRules;
}

/**
 * MethodRules of options.proto. If a repeated field has only one value, the loader returns that
 * value instead of an array.
 */
interface MethodRules {
  readonly access?: string;
  readonly audit?: string;
  readonly log?: string | readonly string[];
  readonly http?: string | readonly string[];
  readonly read_only?: boolean;
  readonly on_learner?: boolean;
  readonly local?: boolean;
  readonly blocking?: boolean;
  readonly batched?: boolean;
}

// The parts of google/protobuf/descriptor.proto that are used here.

interface FileDescriptor {
  readonly package: string;
  readonly enumType: readonly EnumDescriptor[];
  readonly messageType: readonly MessageDescriptor[];
  readonly service: readonly ServiceDescriptor[];
}

interface EnumDescriptor {
  readonly name: string;
  readonly value: readonly { readonly name: string; readonly number?: number }[];
}

interface MessageDescriptor {
  readonly name: string;
  readonly field: readonly FieldDescriptor[];
  readonly enumType: readonly EnumDescriptor[];
  readonly nestedType: readonly MessageDescriptor[];
  readonly oneofDecl: readonly { readonly name: string }[];
}

interface FieldDescriptor {
  readonly name: string;
  readonly number: number;
  readonly type: `TYPE_${string}`;
  readonly typeName?: string;
  readonly label: 'LABEL_OPTIONAL' | 'LABEL_REQUIRED' | 'LABEL_REPEATED';
  readonly oneofIndex?: number;
  readonly options?: { readonly jstype?: 'JS_NORMAL' | 'JS_STRING' | 'JS_NUMBER' };
}

interface ServiceDescriptor {
  readonly name: string;
  readonly method: readonly MethodDescriptor[];
}

interface MethodDescriptor {
  readonly name: string;
  readonly inputType: string;
  readonly outputType: string;
}

/** Every message and enum, by its full name. */
type TypeNames = ReadonlyMap<string, TypeName>;

/** These packages declare options. No code is written for them. */
const OPTION_PACKAGES = ['google.protobuf', 'raftkv'];

/** Reads all proto files of a folder. */
export function readPackages(folder: string): Package[] {
  const sources = readdirSync(folder).filter(
    (file) => file.endsWith('.proto') && file !== 'options.proto',
  );
  const definitions = loadSync(sources, { includeDirs: [folder], keepCase: true });
  const files = fileDescriptors(definitions).filter(
    (file) => !OPTION_PACKAGES.includes(file.package),
  );
  const types = new Map(files.flatMap(declaredTypes).map((type) => [type.fullName, type]));
  return files.map((file) => ({
    name: file.package,
    enums: file.enumType.map((enumType) => readEnum(enumType, file.package, types)),
    messages: file.messageType.map((message) => readMessage(message, file.package, types)),
    services: file.service.map((service) => readService(service, file.package, types, definitions)),
  }));
}

/** One descriptor per package. The loader attaches all of them to each message and enum. */
function fileDescriptors(definitions: PackageDefinition): FileDescriptor[] {
  const { FileDescriptorProto } = descriptor;
  const encoded = Object.values(definitions)
    .map((definition) => definition.fileDescriptorProtos)
    .find((files) => Array.isArray(files));
  return (encoded ?? []).map((bytes) => {
    const file = FileDescriptorProto.decode(bytes);
    return FileDescriptorProto.toObject(file, { enums: String, arrays: true }) as FileDescriptor;
  });
}

function declaredTypes(file: FileDescriptor): TypeName[] {
  const pathsOf = ({ name, nestedType, enumType }: MessageDescriptor): string[] => {
    const inner = [
      ...nestedType.flatMap(pathsOf),
      ...enumType.map((nestedEnum) => nestedEnum.name),
    ];
    return [name, ...inner.map((path) => `${name}.${path}`)];
  };
  const paths = [...file.messageType.flatMap(pathsOf), ...file.enumType.map(({ name }) => name)];
  return paths.map((path) => ({
    packageName: file.package,
    fullName: `${file.package}.${path}`,
    identifier: path.replaceAll('.', '_'),
  }));
}

/** The type that `name` means within `scope`. The loader leaves names as they are written. */
function resolve(name: string, scope: string, types: TypeNames): TypeName {
  const outer = name.startsWith('.') ? [] : scope.split('.');
  for (let length = outer.length; length >= 0; length--) {
    const type = types.get([...outer.slice(0, length), name.replace(/^\./, '')].join('.'));
    if (type) return type;
  }
  throw new Error(`${name}, used in ${scope}, is declared in none of the files`);
}

function readEnum({ name, value }: EnumDescriptor, scope: string, types: TypeNames): Enum {
  const values = value.map((enumValue) => ({
    name: enumValue.name,
    number: enumValue.number ?? 0,
  }));
  return { ...resolve(name, scope, types), values };
}

function readMessage(message: MessageDescriptor, scope: string, types: TypeNames): Message {
  const type = resolve(message.name, scope, types);
  return {
    ...type,
    name: message.name,
    fields: message.field.map((field) => readField(field, message, type.fullName, types)),
    enums: message.enumType.map((nestedEnum) => readEnum(nestedEnum, type.fullName, types)),
    messages: message.nestedType.map((nested) => readMessage(nested, type.fullName, types)),
  };
}

function readField(
  field: FieldDescriptor,
  { oneofDecl }: MessageDescriptor,
  scope: string,
  types: TypeNames,
): Field {
  const oneof = field.oneofIndex === undefined ? undefined : oneofDecl[field.oneofIndex]?.name;
  // `optional` stands for a oneof of one field, whose name begins with an underscore.
  const isOptional = oneof?.startsWith('_') === true;
  return {
    name: field.name,
    number: field.number,
    kind: field.type.slice('TYPE_'.length).toLowerCase(),
    typeName: field.typeName ? resolve(field.typeName, scope, types) : undefined,
    isRepeated: field.label === 'LABEL_REPEATED',
    isOptional,
    oneof: isOptional ? undefined : oneof,
    isBig: field.options?.jstype === 'JS_STRING',
  };
}

function readService(
  service: ServiceDescriptor,
  scope: string,
  types: TypeNames,
  definitions: PackageDefinition,
): Service {
  const fullName = `${scope}.${service.name}`;
  // Descriptors lack our own options.
  const loaded = definitions[fullName] as ServiceDefinition;
  const methods = service.method.map(({ name, inputType, outputType }): Method => {
    const method = loaded[name];
    if (!method) throw new Error(`the loader has no method ${name} in ${fullName}`);
    return {
      name,
      request: resolve(inputType, scope, types),
      response: resolve(outputType, scope, types),
      clientStreams: method.requestStream,
      serverStreams: method.responseStream,
      rules: method.options['(raftkv.method)'] ?? {},
    };
  });
  return { name: service.name, fullName, methods };
}
