/**
 * Keeps spreadsheets from running exported text as a formula (CWE-1236), in a way that an import can undo:
 *
 *     key,value
 *     motto,'tis the season
 *     sum,'=1+2,kindred:escaped
 *
 * An apostrophe alone could be part of the data, so an escaped row ends with a marker. The marker has no column in the header. As a
 * result, an export without formulas is plain CSV, and the marker stays with its row when a spreadsheet sorts the file and saves it.
 * This format must not change.
 */

export const ESCAPE_MARKER = 'kindred:escaped';

/**
 * Matches wherever a cell can start. A spreadsheet that expects semicolons or tabs ignores the quotes after a comma, so it also
 * starts cells inside a value.
 */
const cellStart = /(?<=^|[;\t\r\n])/.source;
/** Some spreadsheets skip leading spaces and NUL characters, and some accept full-width signs. */
const formula = /(?:[^\S\t\r\n]|["\0])*[=+\-@＝＋－＠]|^[\t\r]/.source;
const formulaStart = new RegExp(`${cellStart}(?:${formula})`);
const escapePositions = new RegExp(`${cellStart}(?='|${formula})`, 'g');
const escapes = new RegExp(`${cellStart}'`, 'g');
const negativeNumber = /^-\d+(\.\d+)?(e[+-]?\d+)?$/i;
/** Matches words, numbers and JSON objects, which can't continue a formula. */
const inertText = /^(?:[\p{L}\p{N} ._]*$|\{")/u;

/** Returns the cells of an escaped row, or undefined if the row can be written as it is. */
export function escapedRow(key: string, value: string): readonly string[] | undefined {
  const isValueNumber = negativeNumber.test(value);
  // The value matters for a negative key, because `-1,2+SUM(A1)` is one formula in locales that use a decimal comma.
  const isKeyNumber = negativeNumber.test(key) && (isValueNumber || inertText.test(value));
  const hasFormula = (!isKeyNumber && formulaStart.test(key)) || (!isValueNumber && formulaStart.test(value));
  // These rows need the marker too. Without it, an import would mistake them for an empty row or a repeated
  // header.
  const isAmbiguous =
    (key.trim() === '' && value.trim() === '') || (/^\ufeff?key$/.test(key) && /^\ufeff?value$/.test(value));
  if (!hasFormula && !isAmbiguous) return undefined;
  return [
    key.replace(escapePositions, "'"),
    isValueNumber ? value : value.replace(escapePositions, "'"),
    ESCAPE_MARKER,
  ];
}

/** Returns the original text of a cell in a row that has the marker. */
export function unescapedCell(cell: string): string {
  return cell.replace(escapes, '');
}
