import type { ReactElement, ReactNode } from 'react';
import './meter.css';

interface MeterProps {
  readonly fraction: number;
  readonly color?: string;
  /** The same value as text. Screen readers ignore the bar. */
  readonly children: ReactNode;
}

export function Meter({ fraction, color = 'var(--accent)', children }: MeterProps): ReactElement {
  return (
    <span className="meter">
      <span aria-hidden>
        <span style={{ width: `${100 * Math.min(1, fraction)}%`, background: color }} />
      </span>
      {children}
    </span>
  );
}
