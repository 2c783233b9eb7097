/**
 * The path prefix under which a proxy serves the node, such as `/kindred`, or an empty string. Every page is directly below
 * `/console/`, because the node redirects all other URLs.
 */
export const rootPath: string = location.pathname.replace(/\/console\/[^/]*$/, '');

export const rootUrl: string = location.origin + rootPath;
