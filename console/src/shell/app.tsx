/** Chooses between the sign-in form and the pages, and routes to the page that the URL names. */

import { type ReactElement, useState } from 'react';
import { Redirect, Route, Router, Switch } from 'wouter';
import { useSearch } from 'wouter/use-browser-location';
import { hasPlayground, rootPath } from '../api/root.ts';
import { usePermissions, useSession } from '../api/session.ts';
import { useToken } from '../api/token.ts';
import { AccessMode } from '../gen/kindred/v1/access_pb.ts';
import { Page } from '../ui/page.tsx';
import { Denied, Empty, ErrorState, Loading } from '../ui/states.tsx';
import { confirmDiscard, guardedNavigation } from './drafts.ts';
import { ErrorBoundary } from './error-boundary.tsx';
import { Layout } from './layout.tsx';
import { type PageEntry, pages, playground } from './pages.ts';
import { SignIn } from './sign-in.tsx';

export function App(): ReactElement {
  const token = useToken();
  const [hadToken, setHadToken] = useState(false);
  if (token !== undefined && !hadToken) setHadToken(true);
  // The key discards the state of all components when the identity changes.
  return <Session key={token} isSignedOut={hadToken && token === undefined} />;
}

function Session({ isSignedOut }: { readonly isSignedOut: boolean }): ReactElement {
  const { data: session } = useSession();
  const [wantsSignIn, setWantsSignIn] = useState(false);
  if (session === undefined && isSignedOut) return <SignIn />;
  if (session?.mode === AccessMode.ENFORCE && session.identity === '' && session.grants.length === 0) {
    return <SignIn problem={session.problem} />;
  }
  if (wantsSignIn) return <SignIn onCancel={() => setWantsSignIn(false)} />;
  return (
    <Router base={`${rootPath}/console`} searchHook={useEscapedSearch} aroundNav={guardedNavigation}>
      <Layout onSignIn={() => setWantsSignIn(confirmDiscard())}>
        <Routes />
      </Layout>
    </Router>
  );
}

/** wouter decodes the query before `URLSearchParams` decodes it again, which would turn the key `%41` into `A`. */
function useEscapedSearch(): string {
  return useSearch().replaceAll('%', '%25');
}

function Routes(): ReactElement {
  const session = useSession();
  const permissions = usePermissions();
  // The Playground must work without a session, because it restarts the nodes when all of them are down.
  const isOpen = (page: PageEntry): boolean =>
    session.data === undefined
      ? page === playground && session.errorUpdatedAt > 0
      : page.isAllowed(permissions);
  const closed = (page: PageEntry): ReactElement => {
    if (session.data !== undefined) return <Denied requires={page.requires} />;
    return session.isError ? <ErrorState error={session.error} retry={session.refetch} /> : <Loading />;
  };
  const start = pages.find(isOpen) ?? (pages[0] as PageEntry);
  return (
    <Switch>
      {pages.map((page) => (
        <Route key={page.path} path={page.path}>
          <ErrorBoundary key={page.path}>
            {isOpen(page) ? <page.component /> : <Page title={page.title}>{closed(page)}</Page>}
          </ErrorBoundary>
        </Route>
      ))}
      <Route path="/">{session.isPending ? <Loading /> : <Redirect to={start.path} replace />}</Route>
      <Route>
        <Page title="Page not found">
          <Empty title="This page doesn't exist">
            Choose a page from the menu.
            {!hasPlayground && ' The Playground is available only with kindred dev.'}
          </Empty>
        </Page>
      </Route>
    </Switch>
  );
}
