/** Markdown building blocks for the generated reference pages. */

const lineLength = 150;

export function table(header: readonly string[], rows: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]): string =>
    `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`;
  return [line(header), `|${'---|'.repeat(header.length)}`, ...rows.map(line)].join('\n');
}

/** Wraps a paragraph without breaking a link or a code span. */
export function paragraph(text: string): string {
  const lines: string[] = [];
  for (const word of text.match(/(?:`[^`]*`|\[[^\]]*\]|\S)+/g) ?? []) {
    const last = lines.at(-1);
    if (last === undefined || last.length + word.length >= lineLength) lines.push(word);
    else lines[lines.length - 1] = `${last} ${word}`;
  }
  return lines.join('\n');
}

/** Replaces the generated part of a page and keeps the hand-written text around it. */
export function withGenerated(page: string, blocks: readonly string[]): string {
  const parts = /^(.*<!-- BEGIN GENERATED.*?-->\n).*(<!-- END GENERATED -->.*)$/s.exec(page);
  if (parts === null) throw new Error('the page has no BEGIN GENERATED and END GENERATED comments');
  return `${parts[1]}\n${blocks.join('\n\n')}\n\n${parts[2]}`;
}
