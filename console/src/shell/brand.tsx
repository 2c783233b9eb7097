import type { ReactElement } from 'react';

export function Brand(): ReactElement {
  return (
    <span className="brand">
      <img src="icon.svg" alt="" width={26} height={26} />
      Kindred
    </span>
  );
}
