/** Generates the tables of docs/reference/configuration.md from the schema and the doc comments in `src/config/settings.ts`. */

import { readFileSync } from 'node:fs';
import { knobs, type Setting } from '../../src/config/schema.ts';
import { paragraph, table } from './markdown.ts';

const comments = docComments(readFileSync(new URL('../../src/config/settings.ts', import.meta.url), 'utf8'));

/** The sections that operators are likely to change. All other sections are advanced. */
const commonSections = [
  'cluster',
  'node',
  'members',
  'join',
  'insecure',
  'buckets',
  'listen',
  'http',
  'tracing',
  'tls',
  'access',
  'memory',
  'storage',
  'log',
];

/** The advanced settings of the common sections. */
const rareSettings = [
  'listen.http2',
  'storage.copy_of',
  'storage.offline_upgrade',
  'storage.migrate',
  'storage.integrity_check',
  'storage.record_cache_bytes',
];

export function configurationReference(): string[] {
  const settings = knobs();
  const rare = settings.filter(({ path }) => rareSettings.includes(path));
  const others = settings.filter((setting) => !rare.includes(setting));
  const sections = Map.groupBy(others, ({ path }) => path.replace(/[.[].*/, ''));
  const advancedSections = [...sections.keys()].filter((name) => !commonSections.includes(name));
  const sectionNamed = (name: string): string[] => section(name, sections.get(name) ?? []);
  return [
    '## Common settings',
    ...commonSections.flatMap(sectionNamed),
    '## Advanced settings',
    'Change these settings only to solve a specific problem.',
    '### Advanced `listen` and `storage` settings',
    settingsTable(rare),
    ...advancedSections.flatMap(sectionNamed),
  ];
}

function section(name: string, settings: readonly Setting[]): string[] {
  const { description, remarks } = documentationOf(name);
  const hasFields = settings.some(({ path }) => path !== name);
  return [
    `### \`${name}\``,
    ...(hasFields ? [paragraph(remarks ?? description)] : []),
    settingsTable(settings),
  ];
}

function settingsTable(settings: readonly Setting[]): string {
  return table(['Setting', 'Default', 'Description'], settings.map(row));
}

function row(setting: Setting): string[] {
  const { description, documentedDefault } = documentationOf(setting.path);
  return [`\`${setting.path}\``, documentedDefault ?? defaultText(setting), description];
}

const byteUnits = { GiB: 2 ** 30, MiB: 2 ** 20, KiB: 2 ** 10 };
const timeUnits = { d: 86_400_000, h: 3_600_000, min: 60_000, s: 1000 };

/** The default as a file spells it, followed by a readable form of large sizes and durations. */
function defaultText({ path, defaultJson }: Setting): string {
  if (defaultJson === undefined) return 'required';
  const value = Number(defaultJson);
  const units = /_ms(_|$)/.test(path) ? timeUnits : path.includes('bytes') ? byteUnits : {};
  const unit = Object.entries<number>(units).find(([, size]) => value > 9999 && value % size === 0);
  return `\`${defaultJson}\`${unit === undefined ? '' : ` (${value / unit[1]} ${unit[0]})`}`;
}

/** Splits the doc comment of a path such as `members[].client_port` at its tags. */
function documentationOf(path: string) {
  const comment = comments.get(path.replaceAll('[]', ''));
  if (comment === undefined) throw new Error(`${path} has no doc comment`);
  const [body = '', remarks] = comment.split(' @remarks ');
  const [description = '', documentedDefault] = body.split(' @default ');
  return { description, documentedDefault, remarks };
}

/** The doc comments of the schema's properties, by path. A property's indentation shows how deeply it is nested. */
function docComments(source: string): Map<string, string> {
  const found = new Map<string, string>();
  let path: string[] = [];
  for (const [, comment, indent = '', name = ''] of source.matchAll(
    /\/\*\*((?:(?!\*\/).)*)\*\/\n( +)(\w+):/gs,
  )) {
    path = [...path.slice(0, indent.length / 2 - 1), name];
    found.set(path.join('.'), commentText(comment));
  }
  return found;
}

/** Joins the lines of a comment. Its links start at the root of the repository, so they are made relative to the page. */
function commentText(comment = ''): string {
  return comment
    .replace(/\n\s*\*? ?/g, ' ')
    .replaceAll('](docs/reference/', '](')
    .replaceAll('](docs/', '](../')
    .trim();
}
