/** Parses the peer's SETTINGS frames (RFC 9113, 6.5). */

import { ConnectionError, errorCodes, frameBytesMax, settings, windowMax } from './frame.ts';

/** The relevant settings from one frame. If a setting appears twice, the last value wins. */
export interface PeerSettings {
  headerTableBytes?: number;
  initialWindow?: number;
  frameBytesMax?: number;
}

/** Throws ConnectionError if a value is out of range (6.5.2). Unknown settings are ignored. */
export function readSettings(bytes: Buffer, start: number, end: number): PeerSettings {
  if ((end - start) % 6 !== 0) throw new ConnectionError(errorCodes.frameSize, 'invalid length for SETTINGS');
  const read: PeerSettings = {};
  for (let at = start; at < end; at += 6) {
    const value = bytes.readUInt32BE(at + 2);
    switch (bytes.readUInt16BE(at)) {
      case settings.headerTableSize:
        // If the table size appears twice, the smallest value wins (RFC 7541, 4.2).
        read.headerTableBytes = Math.min(value, read.headerTableBytes ?? value);
        break;
      case settings.enablePush:
        if (value > 1) throw new ConnectionError(errorCodes.protocol, 'ENABLE_PUSH must be 0 or 1');
        break;
      case settings.initialWindowSize:
        if (value > windowMax)
          throw new ConnectionError(errorCodes.flowControl, 'flow control window is too large');
        read.initialWindow = value;
        break;
      case settings.maxFrameSize:
        if (value < frameBytesMax || value >= 2 ** 24) {
          throw new ConnectionError(errorCodes.protocol, 'MAX_FRAME_SIZE is out of range');
        }
        read.frameBytesMax = value;
        break;
      default:
    }
  }
  return read;
}
