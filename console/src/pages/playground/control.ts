/** The client of the control API that `kindred dev` serves. */

import { type UseQueryResult, useQuery } from '@tanstack/react-query';
import type { Action, ActionResult, StateResponse } from '../../../../src/dev/playground/playground-state.ts';
import { queryClient } from '../../api/query-client.ts';
import { credentialHeaders } from '../../api/token.ts';

export type {
  Action,
  LoadState,
  PlaygroundNode,
  PlaygroundState,
  RegionsState,
  TimelineEvent,
} from '../../../../src/dev/playground/playground-state.ts';

/** Starts an action. The page shows the error if the action fails. */
export type Act = (action: Action) => void;

const queryKey = ['playground'];

export function usePlayground(): UseQueryResult<StateResponse> {
  return useQuery({
    queryKey,
    queryFn: ({ signal }) => call<StateResponse>('state', { signal }),
    refetchInterval: ({ state }) => (state.status === 'error' ? 2000 : 500),
  });
}

export async function perform(action: Action): Promise<ActionResult> {
  try {
    return await call<ActionResult>('actions', { method: 'POST', body: JSON.stringify(action) });
  } finally {
    await queryClient.invalidateQueries({ queryKey });
  }
}

async function call<Result>(path: string, init: RequestInit): Promise<Result> {
  const headers = { 'content-type': 'application/json', ...credentialHeaders() };
  const response = await fetch(`../playground/${path}`, { ...init, headers }).catch((cause: unknown) => {
    throw new Error('The kindred dev process is not responding', { cause });
  });
  const body = await response.json();
  if (!response.ok) throw new Error(body.detail);
  return body;
}
