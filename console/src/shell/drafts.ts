/** Asks before a link, the Back button, a reload or closing the tab discards unsaved changes. */

import { useEffect } from 'react';
import type { AroundNavHandler } from 'wouter';

const drafts = new Set<symbol>();
let shownUrl = currentUrl();

export function useDraftGuard(hasChanges: boolean): void {
  // This effect runs after every render, so that a draft that outlives `releaseDrafts` is guarded again.
  useEffect(() => {
    const draft = Symbol();
    if (hasChanges) drafts.add(draft);
    return () => void drafts.delete(draft);
  });
}

/** Lets the next navigation proceed without a prompt, because the drafts have been saved or given up. */
export function releaseDrafts(): void {
  drafts.clear();
}

/** Returns true if there are no unsaved changes, or if the user agrees to discard them. */
export function confirmDiscard(): boolean {
  // The prompt must block, because a `popstate` event can't wait for a dialog.
  if (drafts.size > 0 && !confirm('You have unsaved changes. Discard them?')) return false;
  releaseDrafts();
  return true;
}

export const guardedNavigation: AroundNavHandler = (navigate, to, options) => {
  if (to !== shownUrl && !confirmDiscard()) return;
  navigate(to, options);
  shownUrl = currentUrl();
};

/** Call this before the router starts, so that it can hide a declined navigation from the router's listener. */
export function guardBrowserNavigation(): void {
  addEventListener('beforeunload', (event) => {
    if (drafts.size > 0) event.preventDefault();
  });
  addEventListener('popstate', (event) => {
    if (currentUrl() !== shownUrl && !confirmDiscard()) {
      event.stopImmediatePropagation();
      // `history.forward` is asynchronous, so a render could see the other URL and unmount the draft.
      history.pushState(null, '', shownUrl);
    }
    shownUrl = currentUrl();
  });
}

function currentUrl(): string {
  return location.pathname + location.search;
}
