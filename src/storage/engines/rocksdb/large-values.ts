/** Decides which values the RocksDB engine keeps in value files instead of tables. */

/**
 * The binding would put values of this size into blob files, and would then rewrite a quarter of those files in every compaction.
 * It has no option that changes this.
 */
export const blobBytesMin = 2_048;
/**
 * A table's index stays in memory, and has one key for every block of 4 KiB. A value in a table therefore adds
 * `key bytes × value bytes ÷ 4,096` to the index, which this limit keeps below 16 bytes.
 */
const keyTimesValueBytesMax = 16 * 4_096;
/** Smaller values aren't worth the extra read and fsync. */
const valueBytesMin = 256;

export function isLargeValue(key: Uint8Array, { length }: Uint8Array): boolean {
  return length >= blobBytesMin || (length >= valueBytesMin && key.length * length > keyTimesValueBytesMax);
}
