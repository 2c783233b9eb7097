/** Generates the tables of docs/reference/configuration.md from the schema and the doc comments of `Config`. */

import { readFileSync } from 'node:fs';
import { knobs, type Setting } from '../../src/config/schema.ts';
import { paragraph, table } from './markdown.ts';

const source = ['config/config', 'config/tls-config', 'config/access-config', 'core/layout/bucket']
  .map((name) => readFileSync(new URL(`../../src/${name}.ts`, import.meta.url), 'utf8'))
  .join('\n');

/** Matches an optional doc comment and captures its content. */
const docComment = String.raw`(?:/\*\*((?:(?!\*/).)*)\*/\s*)?`;

export function configurationReference(): string[] {
  const sections = Map.groupBy(knobs(), ({ path }) => path.replace(/[.[].*/, ''));
  return [...sections].flatMap(([name, settings]) => {
    const { type } = fieldAt(name);
    const hasFields = settings.some(({ path }) => path !== name);
    return [
      `### \`${name}\``,
      ...(hasFields ? [paragraph(interfaceNamed(type).comment)] : []),
      table(['Setting', 'Default', 'Description'], settings.map(row)),
    ];
  });
}

function row(setting: Setting): string[] {
  const [description = '', documentedDefault] = fieldAt(setting.path).comment.split(' @default ');
  if (description === '') throw new Error(`${setting.path} has no doc comment`);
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

/** Follows a path such as `members[].client_port` through the interfaces, starting at `Config`. */
function fieldAt(path: string): { comment: string; type: string } {
  let field = { comment: '', type: 'Config' };
  for (const part of path.replaceAll('[]', '').split('.')) {
    const name = part.replace(/_(.)/g, (_, letter: string) => letter.toUpperCase());
    const pattern = new RegExp(`${docComment}readonly ${name}: (?:readonly )?(\\w*)`, 's');
    const match = pattern.exec(interfaceNamed(field.type).body);
    if (match === null) throw new Error(`interface ${field.type} has no field for ${path}`);
    field = { comment: commentText(match[1]), type: match[2] ?? '' };
  }
  return field;
}

function interfaceNamed(name: string): { comment: string; body: string } {
  const match = new RegExp(`${docComment}export interface ${name} \\{(.*?)\\n\\}`, 's').exec(source);
  if (match === null) throw new Error(`interface ${name} was not found`);
  return { comment: commentText(match[1]), body: match[2] ?? '' };
}

/** Joins the lines of a comment. Its links start at the root of the repository, so they are made relative to the page. */
function commentText(comment = ''): string {
  return comment
    .replace(/\n\s*\*? ?/g, ' ')
    .replaceAll('](docs/reference/', '](')
    .replaceAll('](docs/', '](../')
    .trim();
}
