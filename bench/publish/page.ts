/** Reads the commands of the performance page, and replaces its tables. Everything else on the page is handwritten. */

/** A row of titles, followed by the rows of figures. */
export type Table = readonly (readonly string[])[];

const commandPrefix = 'npm run bench -- ';
const tablePattern = /(?:^\|.*\n)+/gm;
const originPattern = /^Measured on .*$/m;

/** Returns the arguments of each benchmark in the code block of a section. */
export function commandsOf(page: string, heading: string): string[][] {
  const lines = sectionOf(page, heading)
    .split('\n')
    .filter((line) => line.startsWith(commandPrefix));
  return lines.map((line) =>
    [...line.slice(commandPrefix.length).matchAll(/'([^']*)'|\S+/g)].map(([word, quoted]) => quoted ?? word),
  );
}

/** Replaces the tables of a section in order, and its line that starts with "Measured on". Throws if the section has a different shape. */
export function withTables(page: string, heading: string, tables: readonly Table[], origin: string): string {
  const section = sectionOf(page, heading);
  if (section.match(tablePattern)?.length !== tables.length || !originPattern.test(section))
    throw new Error(
      `"${heading}" must have ${tables.length} tables, and a line that starts with "Measured on"`,
    );
  const remaining = [...tables];
  const rewritten = section
    .replace(tablePattern, () => markdownOf(remaining.shift() as Table))
    .replace(originPattern, () => `Measured on ${origin}.`);
  return page.replace(section, () => rewritten);
}

function sectionOf(page: string, heading: string): string {
  const section = page.split(/^(?=## )/m).find((text) => text.startsWith(`## ${heading}\n`));
  if (section === undefined) throw new Error(`the performance page has no section "${heading}"`);
  return section;
}

/** Aligns a column to the right if all of its cells are single figures. */
function markdownOf([titles = [], ...rows]: Table): string {
  const isFigure = (cell = ''): boolean => /^([\d,.]+ ?\S*)?$/.test(cell);
  const rule = titles.map((_, at) => (rows.every((row) => isFigure(row[at])) ? '---:' : '---'));
  const lineOf = (cells: readonly string[]): string => `| ${cells.join(' | ')} |\n`;
  return `${lineOf(titles)}|${rule.join('|')}|\n${rows.map(lineOf).join('')}`;
}
