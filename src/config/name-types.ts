/** The types of the settings that hold a name. */

import * as z from 'zod';
import { regionNamePattern, regionNameRule } from '../core/layout/regions.ts';
import { hostProblem } from './host.ts';

const matching = (pattern: RegExp, rule: string) => z.string().regex(pattern, `must be ${rule}`);

// IDs appear in file names, metrics and tokens, so they can't contain characters that need quoting.
export const id = (): z.ZodString =>
  matching(/^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$/, '1 to 63 of a-z, 0-9 and -, neither first nor last -');

export const regionName = (): z.ZodString => matching(regionNamePattern, regionNameRule);

export const host = (): z.ZodString =>
  z.string().check(({ value, issues }) => {
    const message = hostProblem(value);
    if (message !== undefined) issues.push({ code: 'custom', input: value, message });
  });

export const hostPattern = (): z.ZodString =>
  matching(
    /^(\*\.)?[\w.-]{1,253}$/,
    'a host name such as db.example.com or *.example.com, without a scheme or a port',
  );

export const origin = (): z.ZodString =>
  z
    .string()
    .refine(
      (value) => !value.includes('*') && URL.parse(value)?.origin === value,
      'must be an origin such as https://app.example.com, in lowercase and without a wildcard, a default port, a path or a trailing slash',
    );
