/** The containers that every page is built from. */

import type { ReactElement, ReactNode } from 'react';

interface SectionProps {
  readonly title: string;
  readonly description?: ReactNode;
  readonly actions?: ReactNode;
  readonly children?: ReactNode;
}

export function Page({ title, description, actions, children }: SectionProps): ReactElement {
  return (
    <div className="stack">
      <title>{`${title} · Kindred`}</title>
      <div className="page-header">
        <div>
          <h1>{title}</h1>
          {description !== undefined && <p className="muted">{description}</p>}
        </div>
        {actions !== undefined && <div className="row">{actions}</div>}
      </div>
      {children}
    </div>
  );
}

export function Card({ title, description, actions, children }: SectionProps): ReactElement {
  return (
    <section className="card stack" aria-label={title}>
      <div className="card-header">
        <div>
          <h2>{title}</h2>
          {description !== undefined && <p className="muted">{description}</p>}
        </div>
        {actions !== undefined && <div className="row">{actions}</div>}
      </div>
      {children}
    </section>
  );
}

/** Scrolls wide content, such as a table, without widening the page. */
export function ScrollArea({
  label,
  children,
}: {
  readonly label: string;
  readonly children: ReactNode;
}): ReactElement {
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: keyboard users must be able to focus the area to scroll it
    <section className="scroll-area" aria-label={label} tabIndex={0}>
      {children}
    </section>
  );
}
