/**
 * Property tests use a fixed seed, so that a commit always passes or always fails. Set `PROPERTY_SEED=17` to try other inputs. A
 * failure prints its seed and path in either case.
 */

import fc from 'fast-check';

const seed = Number(process.env['PROPERTY_SEED'] ?? 1);
if (!Number.isInteger(seed)) throw new Error('PROPERTY_SEED must be an integer.');
fc.configureGlobal({ seed });
