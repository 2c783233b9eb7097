import { type Timestamp, timestampMs } from '@bufbuild/protobuf/wkt';
import { type ReactElement, useEffect, useState } from 'react';
import { durationText } from '../../text/format.ts';

/** Counts down to an expiration time. */
export function TimeLeft({ until }: { readonly until: Timestamp }): ReactElement {
  const [now, setNow] = useState(Date.now);
  useEffect(() => {
    const timer = setInterval(() => setNow(Date.now()), 1000);
    return () => clearInterval(timer);
  }, []);
  const time = new Date(timestampMs(until));
  const leftMs = time.getTime() - now;
  return (
    <time dateTime={time.toISOString()} title={time.toLocaleString()}>
      {leftMs > 0 ? `${durationText(Math.max(1000, leftMs))} left` : 'Expired'}
    </time>
  );
}
