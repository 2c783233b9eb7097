/** Runs a scaled-down campaign in a test. */

import { expect } from 'vitest';
import { type Campaign, type CampaignOptions, figureTable, incorrectFigures } from './campaign.ts';

/** Fails if the campaign violates a guarantee. Speed targets don't count, because other tests share the machine. */
export async function expectCorrect(
  campaign: Campaign,
  size: Pick<CampaignOptions, 'nodes' | 'seconds' | 'keys' | 'from'>,
): Promise<void> {
  const lines: string[] = [];
  const say = (line: string): void => {
    lines.push(line);
  };
  const figures = await campaign.run({ ...size, engine: 'lsm', rounds: 1, seed: 1, say });
  const report = `${lines.join('\n')}\n${figureTable(campaign.name, figures)}`;
  expect(incorrectFigures(figures), report).toEqual([]);
}
