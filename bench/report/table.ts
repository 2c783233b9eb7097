import { plainTable } from '../../src/toolkit/output/table.ts';

const textColumns = 2;

/** Formats a table with two text columns followed by right-aligned numbers. */
export function columnTable(titles: readonly string[], rows: readonly (readonly string[])[]): string {
  const widths = titles.map((title, column) =>
    Math.max(title.length, ...rows.map((row) => row[column]?.length ?? 0)),
  );
  const aligned = [titles, ...rows].map((row) =>
    row.map((cell, column) => (column < textColumns ? cell : cell.padStart(widths[column] as number))),
  );
  return plainTable(aligned[0] as string[], aligned.slice(1));
}
