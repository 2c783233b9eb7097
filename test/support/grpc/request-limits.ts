import type { LimitConfig } from '../../../src/config/config.ts';
import { configOf } from '../services/wired-node.ts';

export const requestLimits: LimitConfig = configOf().limits;
