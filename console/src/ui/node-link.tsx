import type { ReactElement } from 'react';
import { Link } from 'wouter';
import { nodeColor } from './node.tsx';
import './node-link.css';

/** A node's name, shortened if necessary, as a link to its details. */
export function NodeLink({ id }: { readonly id: string }): ReactElement {
  return (
    <Link href={`/nodes?${new URLSearchParams({ node: id })}`} className="node-link" title={id}>
      <i style={{ background: nodeColor(id) }} />
      <span>{id}</span>
    </Link>
  );
}
