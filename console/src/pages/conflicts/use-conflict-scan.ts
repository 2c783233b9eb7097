import { focusManager } from '@tanstack/react-query';
import { useEffect, useRef, useState, useSyncExternalStore } from 'react';
import { keyValue } from '../../api/clients.ts';
import { keyOfMessage } from '../../api/keys.ts';
import type { LinkedKey } from '../../shell/links.ts';
import { keyOfText } from '../../text/bytes.ts';

interface ScanState {
  readonly keys: readonly LinkedKey[];
  readonly fraction: number;
  readonly status: 'running' | 'stopped' | 'failed' | 'done';
  readonly error?: unknown;
}

export interface ConflictScan extends ScanState {
  stop(): void;
  resume(): void;
}

/** The scan stops after this many keys, until the user resumes it. */
const keysPerRun = 200n;

/** Finds the keys with siblings, and pauses while the tab is hidden. To start over, remount the component. */
export function useConflictScan(bucket: string, prefix: string): ConflictScan {
  const [state, setState] = useState<ScanState>({ keys: [], fraction: 0, status: 'running' });
  const resumeToken = useRef<Uint8Array>(new Uint8Array());
  const isVisible = useSyncExternalStore(focusManager.subscribe, () => focusManager.isFocused());
  const isRunning = state.status === 'running' && isVisible;
  useEffect(() => {
    if (!isRunning) return;
    const controller = new AbortController();
    const { signal } = controller;
    const scan = async (): Promise<Pick<ScanState, 'status'>> => {
      const range = { bucket, prefix: keyOfText(prefix) };
      const request = { range, conflictsOnly: true, limit: keysPerRun, resumeToken: resumeToken.current };
      let isDone = false;
      for await (const page of keyValue.scan(request, { signal })) {
        signal.throwIfAborted();
        resumeToken.current = page.resumeToken;
        isDone = page.done;
        const found = page.rows.flatMap(({ key }) => (key === undefined ? [] : [keyOfMessage(bucket, key)]));
        const fraction = page.progress?.fraction ?? 0;
        setState((last) => ({
          ...last,
          fraction,
          keys: found.length === 0 ? last.keys : [...last.keys, ...found],
        }));
      }
      return { status: isDone ? 'done' : 'stopped' };
    };
    const finish = (end: Pick<ScanState, 'status' | 'error'>): void => {
      if (!signal.aborted) setState((last) => ({ ...last, ...end }));
    };
    scan().then(finish, (error: unknown) => finish({ status: 'failed', error }));
    return () => controller.abort();
  }, [bucket, prefix, isRunning]);
  return {
    ...state,
    stop: () => setState((last) => ({ ...last, status: 'stopped' })),
    resume: () => setState((last) => ({ ...last, status: 'running' })),
  };
}
