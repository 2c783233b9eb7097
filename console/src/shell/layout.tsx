import { LogIn, LogOut, SunMoon } from 'lucide-react';
import type { ReactElement, ReactNode } from 'react';
import { Link, useLocation } from 'wouter';
import { usePermissions, useSession } from '../api/session.ts';
import { storedToken, storeToken } from '../api/token.ts';
import { AccessMode } from '../gen/kindred/v1/access_pb.ts';
import { IconButton } from '../ui/button.tsx';
import { Brand } from './brand.tsx';
import { confirmDiscard } from './drafts.ts';
import { OutageNotice } from './outage-notice.tsx';
import { pages } from './pages.ts';
import './shell.css';
import { toggleTheme } from './theme.ts';

interface LayoutProps {
  readonly children: ReactNode;
  onSignIn(): void;
}

export function Layout({ children, onSignIn }: LayoutProps): ReactElement {
  const { data: session, errorUpdatedAt } = useSession();
  const permissions = usePermissions();
  const [location, navigate] = useLocation();
  const signOut = (): void => {
    if (!confirmDiscard()) return;
    storeToken(undefined);
    // The URL can name a key.
    navigate('/', { replace: true });
  };
  // If no node responds, the permissions are unknown, so the menu lists every page.
  const visible = pages.filter((page) =>
    session === undefined ? errorUpdatedAt > 0 : page.isAllowed(permissions),
  );
  return (
    <div className="shell">
      <a className="skip-link" href="#main">
        Skip to content
      </a>
      <header className="sidebar">
        <Link href="/" className="sidebar-home">
          <Brand />
        </Link>
        <nav aria-label="Pages">
          {visible.map(({ path, title, icon: Icon }) => (
            <Link key={path} href={path} aria-current={location === path ? 'page' : undefined}>
              <Icon aria-hidden size={17} />
              {title}
            </Link>
          ))}
        </nav>
        <div className="sidebar-footer">
          <span className="sidebar-identity" title={session?.roles.join(', ')}>
            {session?.mode === AccessMode.OPEN ? 'Full access' : session?.identity}
          </span>
          {storedToken() !== undefined ? (
            <IconButton icon={LogOut} label="Sign out" onClick={signOut} />
          ) : (
            session !== undefined &&
            session.mode !== AccessMode.OPEN && <IconButton icon={LogIn} label="Sign in" onClick={onSignIn} />
          )}
          <IconButton icon={SunMoon} label="Switch between the light and dark themes" onClick={toggleTheme} />
        </div>
      </header>
      <main id="main" tabIndex={-1}>
        {/* The notice polls the topology, which requires at least one permission. */}
        {session !== undefined && session.grants.length > 0 && <OutageNotice />}
        {children}
      </main>
    </div>
  );
}
