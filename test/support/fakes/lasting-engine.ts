import { ControlledEngine } from './controlled-engine.ts';

/** Ignores `close`, so the data survives a restart as it would on a disk. */
export class LastingEngine extends ControlledEngine {
  override close(): Promise<void> {
    return Promise.resolve();
  }
}
