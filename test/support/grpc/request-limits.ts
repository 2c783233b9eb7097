import type { LimitConfig } from '../../../src/config/config.ts';

export const requestLimits: Pick<
  LimitConfig,
  'keyBytesMax' | 'metadataBytesMax' | 'recordBytesMax' | 'batchItemsMax' | 'batchBytesMax'
> = {
  keyBytesMax: 1024,
  metadataBytesMax: 4096,
  recordBytesMax: 8 * 1024 * 1024,
  batchItemsMax: 1000,
  batchBytesMax: 4 * 1024 * 1024,
};
