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
/** The files whose services applications use, in the order of the page. All other services belong to the administration API. */
const applicationFiles = ['kv', 'watch', 'bucket', 'topology'].map((name) => `kindred/v1/${name}`);
/** The linter requires a comment on every message. An opening sentence of this form only repeats what the method does. */
const restatement = /^(A request (to|for)|The (result of|response to a probe|requested))\b[^.,]*\.\s*/;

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
  const application = services.filter(({ file }) => applicationFiles.includes(file.name));
  const administration = services.filter((service) => !application.includes(service));
  const listedWithMethods = new Set(typesOfMethods(services));
  const others = types
    .filter((type) => !listedWithMethods.has(type))
    .sort((a, b) => nameOf(a).localeCompare(nameOf(b), 'en'));
  // Any call can return an ErrorDetail in a trailer.
  const errorDetail = types.filter((type) => type.name === 'ErrorDetail');
  const usedByApplications = withFieldTypes([...typesOfMethods(application), ...errorDetail]);
  const tiers = [
    ['Application', application, others.filter((type) => usedByApplications.has(type))],
    ['Administration', administration, others.filter((type) => !usedByApplications.has(type))],
  ] as const;
  return [
    '## Services',
    ...tiers.map(([tier, services]) => table([`${tier} API`, 'Methods'], services.map(serviceRow))),
    ...tiers.flatMap(([tier, services, types]) => [
      `## ${tier} API`,
      ...services.flatMap(serviceSection),
      `### ${tier} messages`,
      ...types.filter((type) => type.kind === 'message').flatMap(typeSection),
      `### ${tier} enums`,
      ...types.filter((type) => type.kind === 'enum').flatMap(typeSection),
    ]),
  ];
}

function typesOfMethods(services: readonly DescService[]): Type[] {
  return services.flatMap((service) => service.methods).flatMap(({ input, output }) => [input, output]);
}

/** Returns the given types and all types that their fields refer to, directly or indirectly. */
function withFieldTypes(roots: readonly Type[]): Set<Type> {
  const found = new Set(roots);
  for (const type of found) {
    for (const field of type.kind === 'message' ? type.fields : []) {
      const named = field.message ?? field.enum;
      if (named !== undefined) found.add(named);
    }
  }
  return found;
}

function serviceRow(service: DescService): string[] {
  return [link(service.name), service.methods.map((method) => link(method.name)).join(', ')];
}

function serviceSection(service: DescService): string[] {
  const source = `${service.file.name}.proto`;
  return [
    `### ${service.name}`,
    ...paragraphsOf(service).map(paragraph),
    `Source: [\`${source}\`](../../proto/${source})`,
    ...service.methods.flatMap(methodSection),
  ];
}

function methodSection(method: DescMethod): string[] {
  const { name, input, output, proto } = method;
  const request = `${proto.clientStreaming ? 'stream ' : ''}${input.name}`;
  const response = `${proto.serverStreaming ? 'stream ' : ''}${output.name}`;
  const signature = `\`\`\`proto\nrpc ${name}(${request}) returns (${response});\n\`\`\``;
  return [
    `#### ${name}`,
    ...(method.methodKind === 'unary' ? [] : [signature]),
    ...paragraphsOf(method).map(paragraph),
    ...methodMessageSection(input, proto.clientStreaming),
    ...methodMessageSection(output, proto.serverStreaming),
  ];
}

/** A streamed message keeps its whole comment, which explains what one message of the stream stands for. */
function methodMessageSection(message: DescMessage, isStreamed: boolean): string[] {
  const [first = '', ...rest] = paragraphsOf(message);
  const paragraphs = [isStreamed ? first : first.replace(restatement, ''), ...rest];
  return [
    `##### ${nameOf(message)}`,
    ...paragraphs.filter((text) => text !== '').map(paragraph),
    memberList(message),
  ];
}

function typeSection(type: Type): string[] {
  return [`#### ${nameOf(type)}`, ...paragraphsOf(type).map(paragraph), memberList(type)];
}

function memberList(type: Type): string {
  if (type.kind === 'enum') return type.values.map((value) => item(value, `${value.number}`)).join('\n');
  if (type.fields.length === 0) return 'This message has no fields.';
  const fieldItem = (field: DescField): string =>
    item(field, `${field.number}, ${fieldType(field)}`, field.oneof === undefined ? '' : '  ');
  return type.members
    .flatMap((member) =>
      member.kind === 'field'
        ? [fieldItem(member)]
        : [item(member, 'oneof'), ...member.fields.map(fieldItem)],
    )
    .join('\n');
}

function item(
  element: { readonly name: string; readonly proto: object },
  details: string,
  indent = '',
): string {
  return `${indent}- **\`${element.name}\`** (${details}): ${paragraphsOf(element).join('<br><br>')}`;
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
  const rank = applicationFiles.indexOf(file.name);
  return rank === -1 ? applicationFiles.length : rank;
}
