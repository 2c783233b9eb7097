/** Generates the body of docs/reference/api.md from the descriptors that the server uses for reflection. */

import {
  createFileRegistry,
  type DescEnum,
  type DescField,
  type DescFile,
  type DescMessage,
  type DescMethod,
  type DescService,
  fromBinary,
  ScalarType,
} from '@bufbuild/protobuf';
import { type ReflectList, type ReflectMessage, reflect } from '@bufbuild/protobuf/reflect';
import {
  type FileDescriptorProto,
  FileDescriptorProtoSchema,
  FileDescriptorSetSchema,
} from '@bufbuild/protobuf/wkt';
import { descriptors } from '../../src/gen/descriptors.ts';
import { paragraph, table } from './markdown.ts';

type Type = DescMessage | DescEnum;

const apiPackage = 'kindred.v1';
/** The files whose services applications use come first. The others follow in alphabetical order. */
const firstFiles = ['kv', 'watch', 'bucket', 'topology'].map((name) => `kindred/v1/${name}`);

const registry = createFileRegistry(fromBinary(FileDescriptorSetSchema, descriptors));
const files = [...registry.files]
  .filter((file) => file.proto.package === apiPackage)
  .sort((a, b) => rankOf(a) - rankOf(b) || a.name.localeCompare(b.name, 'en'));
const services = files.flatMap((file) => file.services);
const methods = services.flatMap((service) => service.methods);
const types = files.flatMap((file) => [...file.messages, ...file.enums]).flatMap(withNestedTypes);
const comments = new Map(files.flatMap((file) => commentsOf(file.proto)));
const anchors = anchorsByName();

export function apiReference(): string[] {
  const listedWithMethods = new Set<Type>(methods.flatMap((method) => [method.input, method.output]));
  const others = types
    .filter((type) => !listedWithMethods.has(type))
    .sort((a, b) => nameOf(a).localeCompare(nameOf(b), 'en'));
  return [
    '## Services',
    table(
      ['Service', 'Methods'],
      services.map((service) => [
        link(service.name),
        service.methods.map((method) => link(method.name)).join(', '),
      ]),
    ),
    ...services.flatMap(serviceSection),
    '## Messages',
    ...others.filter((type) => type.kind === 'message').flatMap((type) => typeSection(type, '###')),
    '## Enums',
    ...others.filter((type) => type.kind === 'enum').flatMap((type) => typeSection(type, '###')),
  ];
}

function serviceSection(service: DescService): string[] {
  const source = `${service.file.name}.proto`;
  return [
    `## ${service.name}`,
    ...paragraphsOf(service).map(paragraph),
    `Source: [\`${source}\`](../../proto/${source})`,
    ...service.methods.flatMap(methodSection),
  ];
}

function methodSection(method: DescMethod): string[] {
  const { name, input, output, proto } = method;
  const request = `${proto.clientStreaming ? 'stream ' : ''}${input.name}`;
  const response = `${proto.serverStreaming ? 'stream ' : ''}${output.name}`;
  return [
    `### ${name}`,
    `\`\`\`proto\nrpc ${name}(${request}) returns (${response});\n\`\`\``,
    ...paragraphsOf(method).map(paragraph),
    ...typeSection(input, '####'),
    ...typeSection(output, '####'),
  ];
}

function typeSection(type: Type, headingLevel: string): string[] {
  const introduction = [`${headingLevel} ${nameOf(type)}`, ...paragraphsOf(type).map(paragraph)];
  if (type.kind === 'enum') {
    const rows = type.values.map((value) => [`\`${value.name}\``, String(value.number), cellOf(value)]);
    return [...introduction, table(['Value', 'Number', 'Description'], rows)];
  }
  if (type.fields.length === 0) return [...introduction, 'This message has no fields.'];
  const rows = type.members.flatMap((member) => {
    if (member.kind === 'field') return [fieldRow(member)];
    return [[`*${member.name}*`, '', 'oneof', cellOf(member)], ...member.fields.map(fieldRow)];
  });
  return [...introduction, table(['Field', 'Number', 'Type', 'Description'], rows)];
}

function fieldRow(field: DescField): string[] {
  const name = `${field.oneof === undefined ? '' : '↳&nbsp;'}\`${field.name}\``;
  return [name, String(field.number), fieldType(field), cellOf(field)];
}

function fieldType(field: DescField): string {
  const named = field.message ?? field.enum;
  const element = named === undefined ? scalarName(field.scalar as ScalarType) : link(nameOf(named));
  if (field.fieldKind === 'map') return `map of ${scalarName(field.mapKey)} to ${element}`;
  if (field.fieldKind === 'list') return `repeated ${element}`;
  return field.proto.proto3Optional ? `optional ${element}` : element;
}

function scalarName(scalar: ScalarType): string {
  return `\`${ScalarType[scalar].toLowerCase()}\``;
}

/** Returns an element's comment, with the names of other elements turned into links. */
function paragraphsOf(element: { readonly proto: object }): string[] {
  return (comments.get(element.proto) ?? '')
    .trim()
    .split(/\n\s*\n\s*/)
    .map((text) => text.replaceAll(/\s+/g, ' ').replaceAll(/`([^`]+)`/g, (_, name: string) => link(name)));
}

function cellOf(element: { readonly proto: object }): string {
  return paragraphsOf(element).join('<br><br>');
}

/** Returns a code span that links to the section for `name`, if the page has one. */
function link(name: string): string {
  // A method can be qualified with the name of its service.
  const anchor = anchors.get(name.replace(/^\w+Service\./, ''));
  if (anchor !== undefined) return `[\`${name}\`](#${anchor})`;
  if (/^[A-Z]\w*\.\w+$/.test(name)) throw new Error(`a proto comment refers to ${name}, which doesn't exist`);
  return `\`${name}\``;
}

/** GitHub's anchors for the headings. A field has the anchor of its message. */
function anchorsByName(): Map<string, string> {
  const anchorOf = (heading: string): string => heading.toLowerCase().replaceAll('.', '');
  const headings = [...[...services, ...methods].map(({ name }) => name), ...types.map(nameOf)];
  const byName = new Map(headings.map((heading) => [heading, anchorOf(heading)]));
  if (new Set(byName.values()).size < headings.length) throw new Error('two headings have the same anchor');
  for (const type of types.filter((each) => each.kind === 'message')) {
    for (const field of type.fields) byName.set(`${nameOf(type)}.${field.name}`, anchorOf(nameOf(type)));
  }
  return byName;
}

/** Pairs each element of a file with its comment. A comment's path alternates between a field number and a list index. */
function commentsOf(file: FileDescriptorProto): [object, string][] {
  return (file.sourceCodeInfo?.location ?? [])
    .filter(({ path, leadingComments }) => leadingComments !== '' && path.length % 2 === 0)
    .map(({ path, leadingComments }) => {
      let element = reflect(FileDescriptorProtoSchema, file);
      for (let step = 0; step < path.length; step += 2) {
        const field = element.fields.find(({ number }) => number === path[step]) as DescField;
        element = (element.get(field) as ReflectList<ReflectMessage>).get(
          path[step + 1] as number,
        ) as ReflectMessage;
      }
      return [element.message, leadingComments];
    });
}

function withNestedTypes(type: Type): Type[] {
  if (type.kind === 'enum') return [type];
  return [type, ...[...type.nestedMessages, ...type.nestedEnums].flatMap(withNestedTypes)];
}

function nameOf(type: Type): string {
  return type.typeName.replace(`${apiPackage}.`, '');
}

function rankOf(file: DescFile): number {
  const rank = firstFiles.indexOf(file.name);
  return rank === -1 ? firstFiles.length : rank;
}
