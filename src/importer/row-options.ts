import { InvalidArgumentError, Option } from 'commander';
import { type ConnectionFlags, parseCount } from '../toolkit/client/request-options.ts';
import { UsageError } from '../toolkit/output/terminal.ts';
import { FORMATS, type Format } from './input-format.ts';
import { DATE_ORDERS, isTtlUnit, TTL_UNITS } from './row-expiry.ts';
import type { MappingOptions } from './row-mapping.ts';
import { TimeZone } from './time-zone.ts';

export interface ImportFlags extends ConnectionFlags, MappingOptions {
  readonly bucket?: string;
  readonly incomplete?: boolean;
  readonly skip?: number;
  readonly dryRun?: boolean;
  readonly format?: Format;
  /** How to handle a key that already has a value. Defaults to the bucket's `blind_write` setting. */
  readonly existing?: 'overwrite' | 'keep';
  readonly ttl?: string;
  readonly leases?: 'skip' | 'drop';
  readonly rowsFrom?: string;
  readonly delimiter?: string;
  readonly header: boolean;
  readonly headerLine?: number;
  readonly quotes: boolean;
  readonly encoding?: string;
}

/** Returns the options that apply only to rows, by their heading in the help. */
export function rowOptionGroups(): Record<string, readonly Option[]> {
  return {
    'Input options:': [
      new Option('--format <format>', 'format of the input (default: detected)').choices(FORMATS),
      new Option(
        '--encoding <name>',
        'text encoding, such as windows-1252 (default: UTF-8, or as the byte order mark says)',
      ).argParser(parseEncoding),
      new Option(
        '--rows-from <field>',
        'JSON: member of the top-level object that holds the array of rows, or the table of a DynamoDB batch',
      ),
      new Option('--delimiter <character>', 'CSV: column delimiter, or "tab" (default: detected)').argParser(
        parseDelimiter,
      ),
      new Option('--no-header', 'CSV: the first row is data, and the columns are named 1, 2 and so on'),
      new Option('--header-line <number>', 'CSV: line that holds the column names (default: detected)')
        .argParser(parseCount)
        .conflicts('header'),
      new Option('--no-quotes', 'CSV: treat double quotes as ordinary characters'),
    ],
    'Key and value options:': [
      new Option(
        '--key-column, --key-field <name>',
        'field that holds the key (default: "key", "id" or "_id")',
      ),
      new Option(
        '--key-template <text>',
        "build the key from fields, as in 'user:{id}'; {id:10} pads a number to 10 digits so that it sorts in order, and {id:10.2} adds 2 decimals",
      ).conflicts('keyField'),
      new Option('--group-field <name>', "field that holds the key's group"),
      new Option(
        '--value-column, --value-field <name>',
        'field that holds the value (default: "value" if there is no other field, else the whole row)',
      ),
      new Option('--whole-row', 'always store the whole row as a JSON object').conflicts('valueField'),
      new Option(
        '--content-type <type>',
        'content type of the values (default: application/json for JSON objects)',
      ),
      new Option(
        '--existing <action>',
        "what to do if a key already has a value (default: the bucket's blind_write setting, normally overwrite)",
      ).choices(['overwrite', 'keep']),
    ],
    'Expiry options:': [
      new Option(
        '--expiry-field <name>',
        'field that holds the expiration time, as a Unix time or in ISO 8601',
      ),
      new Option(
        '--ttl-field <name>',
        'field that holds the remaining lifetime, in the unit of --expiry-format',
      ).conflicts('expiryField'),
      new Option(
        '--expiry-format <format>',
        'unit of --ttl-field, or order of the dates in --expiry-field',
      ).choices([...TTL_UNITS, ...DATE_ORDERS]),
      new Option(
        '--time-zone <zone>',
        'zone of the times in --expiry-field that have none, such as UTC, +01:00 or Europe/Berlin',
      ).argParser(parseTimeZone),
      new Option('--zero-ttl <meaning>', 'meaning of 0 in --ttl-field').choices(['expired', 'never']),
      new Option('--ignore-expiry', 'treat fields with names such as "ttl" or "expiresAt" as ordinary data'),
      new Option(
        '--leases <action>',
        'etcd and Consul: skip the keys that have a lease or a session, or drop the lease and import the key',
      ).choices(['skip', 'drop']),
      new Option(
        '--ttl <duration>',
        "expire the values after this long, unless a row has its own expiry (default: the bucket's setting)",
      ),
    ],
  };
}

/** Throws UsageError if an option would have no effect. */
export function checkExpiryOptions(flags: ImportFlags): void {
  const { expiryFormat, expiryField, ttlField, timeZone, zeroTtl } = flags;
  if (timeZone !== undefined && expiryField === undefined)
    throw new UsageError('--time-zone describes dates, so it needs --expiry-field NAME');
  if (zeroTtl !== undefined && ttlField === undefined)
    throw new UsageError('--zero-ttl describes a TTL, so it needs --ttl-field NAME');
  if (expiryFormat === undefined) return;
  if (isTtlUnit(expiryFormat) && ttlField === undefined)
    throw new UsageError(
      `--expiry-format ${expiryFormat} is the unit of a TTL, so it needs --ttl-field NAME`,
    );
  if (!isTtlUnit(expiryFormat) && expiryField === undefined)
    throw new UsageError(`--expiry-format ${expiryFormat} describes dates, so it needs --expiry-field NAME`);
}

/** Returns the row options that were set, as command-line arguments. */
export function rowArguments(flags: ImportFlags): readonly string[] {
  return Object.values(rowOptionGroups())
    .flat()
    .flatMap((option) => {
      const value = flags[option.attributeName() as keyof ImportFlags];
      if (value === undefined || value === option.negate) return [];
      return option.required
        ? [option.long as string, value === '\t' ? 'tab' : String(value)]
        : [option.long as string];
    });
}

function parseDelimiter(text: string): string {
  const delimiter = text === 'tab' || text === '\\t' ? '\t' : text;
  if (!/^[^"\r\n]$/.test(delimiter))
    throw new InvalidArgumentError('It must be one character other than a quote or a line break, or "tab".');
  return delimiter;
}

function parseTimeZone(name: string): string {
  try {
    // Abbreviations are ambiguous. Intl takes BST for Bangladesh, for example.
    if (/^(UTC|GMT)$|^[+-]|\//i.test(name) && new TimeZone(name)) return name;
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
  }
  throw new InvalidArgumentError('Use UTC, an offset such as +01:00, or a name such as Europe/Berlin.');
}

export function parseEncoding(name: string): string {
  try {
    return new TextDecoder(name).encoding;
  } catch {
    throw new InvalidArgumentError(
      'Use a name such as utf-8, windows-1252, windows-1251, macintosh or shift_jis.',
    );
  }
}
