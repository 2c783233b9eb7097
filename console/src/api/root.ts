/**
 * The path prefix under which a proxy serves the node, such as `/kindred`, or an empty string. Every page is directly below
 * `/console/`, because the node redirects all other URLs.
 */
export const rootPath: string = location.pathname.replace(/\/console\/[^/]*$/, '');

export const rootUrl: string = location.origin + rootPath;

/** The server of `kindred dev` sets this tag. */
export const hasPlayground: boolean =
  document.querySelector('meta[name="kindred-playground"][content="on"]') !== null;

/** How to run the CLI. As in the commands that `kindred dev` prints, a developer has it in the project and not on the path. */
export const program: string = hasPlayground ? 'npx kindred' : 'kindred';
