// The code for messages and enums.
import {
  camelCase,
  fieldDescription,
  propertyType,
  readCases,
  type TypedField,
  typedField,
  variableDeclaration,
  writeStatement,
} from './fields.js';
import type { Enum, Message } from './schema.js';

/** The fields of a message, grouped as its properties are. */
interface Shape {
  readonly fields: readonly TypedField[];
  /** The fields that belong to no oneof. */
  readonly plain: readonly TypedField[];
  readonly oneofs: readonly Oneof[];
}

interface Oneof {
  readonly property: string;
  readonly fields: readonly TypedField[];
}

export function enumCode({ packageName, identifier, values }: Enum): string {
  const numbers = values.map(({ name, number }) => `${name}: ${number}`).join(', ');
  const description = `{ name: '${packageName}.${identifier}', values: ${identifier} }`;
  return `
export const ${identifier} = { ${numbers} } as const;
export type ${identifier} = number;
export const ${identifier}Type: EnumType = ${description};
`;
}

/** Returns the type and codec of a message, preceded by the code for its nested types. */
export function messageCode(message: Message): string {
  const { identifier, fullName } = message;
  const inner = [...message.enums.map(enumCode), ...message.messages.map(messageCode)];
  const shape = shapeOf(message);
  const hasFields = shape.fields.length > 0;
  const descriptions = shape.fields.map((field) => `${fieldDescription(field)},`);
  return `${inner.join('')}
${typeDeclaration(identifier, shape)}
export const ${identifier}: MessageType<${identifier}> = defineMessage<${identifier}>({
  name: '${fullName}',
  fields: () => [${hasFields ? `\n${indented(4, descriptions)}\n  ` : ''}],
  read(reader) {
${indented(4, variableDeclarations(identifier, shape))}
    while (!reader.atEnd()) {
      const tag = reader.tag('${message.name}');
${indented(6, tagSwitch(shape))}
    }
    return { ${resultProperties(shape).join(', ')} };
  },
  write(${hasFields ? `writer, message: Input<${identifier}>` : ''}) {
${indented(4, writeStatements(shape))}
  },
});
`;
}

function indented(columns: number, lines: readonly string[]): string {
  return lines.map((line) => ' '.repeat(columns) + line).join('\n');
}

function shapeOf(message: Message): Shape {
  const fields = message.fields.map((field) => typedField(field, message));
  const oneofNames = new Set(fields.flatMap(({ oneof }) => oneof ?? []));
  return {
    fields,
    plain: fields.filter(({ oneof }) => oneof === undefined),
    oneofs: [...oneofNames].map((name) => ({
      property: camelCase(name),
      fields: fields.filter(({ oneof }) => oneof === name),
    })),
  };
}

function typeDeclaration(identifier: string, { fields, plain, oneofs }: Shape): string {
  if (fields.length === 0) return `export type ${identifier} = Record<never, never>;`;
  const properties = [
    ...plain.map((field) => `readonly ${field.property}: ${propertyType(field)};`),
    ...oneofs.map((oneof) => `readonly ${oneof.property}: ${oneofType(oneof)};`),
  ];
  return `export interface ${identifier} {\n${indented(2, properties)}\n}`;
}

function oneofType({ fields }: Oneof): string {
  const cases = fields.map(
    ({ property, codec }) => `{ readonly case: '${property}'; readonly value: ${codec.type} }`,
  );
  return [...cases, 'undefined'].join(' | ');
}

function variableDeclarations(identifier: string, { plain, oneofs }: Shape): string[] {
  return [
    ...plain.map(variableDeclaration),
    ...oneofs.map(({ property }) => `let ${property}: ${identifier}['${property}'];`),
  ];
}

function tagSwitch({ fields }: Shape): string[] {
  if (fields.length === 0) return ['reader.skip(tag);'];
  const cases = [...fields.flatMap(readCases), 'default:', '  reader.skip(tag);'];
  return ['switch (tag) {', ...cases.map((line) => `  ${line}`), '}'];
}

function resultProperties({ plain, oneofs }: Shape): string[] {
  const assign = ({ property, variable }: TypedField): string =>
    property === variable ? property : `${property}: ${variable}`;
  return [...plain.map(assign), ...oneofs.map(({ property }) => property)];
}

function writeStatements({ plain, oneofs }: Shape): string[] {
  return [
    ...plain.map((field) => writeStatement(field, `message.${field.property}`)),
    ...oneofs.flatMap(oneofSwitch),
  ];
}

function oneofSwitch({ property, fields }: Oneof): string[] {
  const cases = fields.flatMap((field) => [
    `  case '${field.property}':`,
    `    ${writeStatement(field, `message.${property}.value`)}`,
    '    break;',
  ]);
  return [`switch (message.${property}?.case) {`, ...cases, '}'];
}
