/** Reads the commands of the performance page, and replaces its tables. Everything else on the page is handwritten. */

/** A row of titles, followed by the rows of figures. */
export type Table = readonly (readonly string[])[];

const commandPattern = /^npm run bench -- (.*)$/m;
const tablePattern = /(?:^\|.*\n)+/m;
const originPattern = /^Measured on .*$/m;

/** Returns the arguments of the benchmark in the code block of a section, or none if the section isn't measured. */
export function commandOf(page: string, heading: string): string[] {
  return commandPattern.exec(sectionOf(page, heading))?.[1]?.split(' ') ?? [];
}

/** Replaces the table of a section, and its line that starts with "Measured on". Throws if the section lacks either. */
export function withTable(page: string, heading: string, table: Table, origin: string): string {
  const section = sectionOf(page, heading);
  if (!tablePattern.test(section) || !originPattern.test(section))
    throw new Error(`"${heading}" must have a table, and a line that starts with "Measured on"`);
  const rewritten = section
    .replace(tablePattern, () => markdownOf(table))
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
