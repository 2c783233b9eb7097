import { Globe } from 'lucide-react';
import type { ReactElement, ReactNode } from 'react';
import { byRegion } from '../text/regions.ts';

interface RegionRowsProps<Item> {
  readonly items: readonly Item[];
  readonly regionOf: (item: Item) => string | undefined;
  readonly columns: number;
  /** Returns the text that follows a region's name. */
  readonly noteOf?: (items: readonly Item[]) => ReactNode;
  readonly children: (item: Item) => ReactElement;
}

export function RegionName({ name }: { readonly name: string }): ReactElement {
  return (
    <span className="region-name">
      <Globe aria-hidden size={14} />
      {name}
    </span>
  );
}

/** The body of a table of nodes, with a heading for each region if the cluster has regions. */
export function RegionRows<Item>({
  items,
  regionOf,
  columns,
  noteOf,
  children,
}: RegionRowsProps<Item>): ReactElement[] {
  return byRegion(items, regionOf).map(([region, members]) => (
    <tbody key={region}>
      {region !== '' && (
        <tr className="region-row">
          <th scope="rowgroup" colSpan={columns}>
            <RegionName name={region} /> <span className="muted">{noteOf?.(members)}</span>
          </th>
        </tr>
      )}
      {members.map((item) => children(item))}
    </tbody>
  ));
}
