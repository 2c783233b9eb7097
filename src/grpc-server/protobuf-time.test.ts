import fc from 'fast-check';
import { expect, test } from 'vitest';
import { durationOfMs, microsOfDuration, microsOfTimestamp, timestampOf } from './protobuf-time.ts';

test('timestamps and durations round-trip', () => {
  fc.assert(
    fc.property(fc.integer({ min: 0, max: Number.MAX_SAFE_INTEGER }), (micros) => {
      expect(microsOfTimestamp(timestampOf(micros), 'f')).toBe(micros);
    }),
  );
  fc.assert(
    fc.property(fc.integer({ min: -1e9, max: 1e12 }), (ms) => {
      expect(microsOfDuration(durationOfMs(ms), 'f')).toBe(ms * 1000);
    }),
  );
  expect(microsOfDuration({ seconds: 0, nanos: 1 }, 'ttl')).toBe(1);
});
