package io.kindred.client;

/**
 * The progress of a scan, including the work done before it was resumed.
 *
 * @param fraction the fraction of the bucket that has been scanned, from 0 to 1
 * @param keys how many keys were found
 * @param bytes the total size of those keys, plus their values if the scan returns them
 */
public record ScanProgress(double fraction, long keys, long bytes) {}
