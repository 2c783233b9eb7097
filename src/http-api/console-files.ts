/** Serves the built console. All files are read at startup, so a URL is only ever a key in a map and never part of a file path. */

import { existsSync, readdirSync, readFileSync } from 'node:fs';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { extname, join, relative, sep } from 'node:path';
import { packageFolder } from '../config/package-folder.ts';
import { Rejection, sendProblem } from './problem.ts';

const prefix = '/console/';
const assets = `${prefix}assets/`;
const indexPath = `${prefix}index.html`;

const contentTypes: Readonly<Record<string, string>> = {
  '.html': 'text/html; charset=utf-8',
  '.js': 'text/javascript; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
  '.txt': 'text/plain; charset=utf-8',
  '.json': 'application/json',
  '.map': 'application/json',
  '.svg': 'image/svg+xml',
  '.png': 'image/png',
  '.ico': 'image/x-icon',
  '.woff2': 'font/woff2',
};

const securityHeaders = {
  'Content-Security-Policy': [
    "default-src 'none'",
    "script-src 'self'",
    "style-src 'self'",
    "img-src 'self' data:",
    "font-src 'self' data:",
    "connect-src 'self'",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
  ].join('; '),
  'X-Content-Type-Options': 'nosniff',
  'Referrer-Policy': 'no-referrer',
  'Cross-Origin-Opener-Policy': 'same-origin',
  'Cross-Origin-Resource-Policy': 'same-origin',
};

/** The precompressed variants of a file, best first. */
const encodings = [
  { name: 'br', suffix: '.br' },
  { name: 'gzip', suffix: '.gz' },
] as const;

/** Returns true for the URLs that `ConsoleFiles` serves: `/`, `/console` and everything below it. */
export function isConsoleUrl(url: string): boolean {
  return /^\/(?:console(?:[/?]|$)|\?|$)/.test(url);
}

export class ConsoleFiles {
  readonly #files = new Map<string, Buffer>();

  constructor(folder: string = join(packageFolder, 'console', 'dist')) {
    if (!existsSync(folder)) return;
    for (const entry of readdirSync(folder, { recursive: true, withFileTypes: true })) {
      const file = join(entry.parentPath, entry.name);
      if (entry.isFile())
        this.#files.set(prefix + relative(folder, file).replaceAll(sep, '/'), readFileSync(file));
    }
  }

  /** Changes the text of index.html, and discards its precompressed variants. */
  editIndex(edit: (html: string) => string): void {
    const index = this.#files.get(indexPath);
    if (index !== undefined) this.#files.set(indexPath, Buffer.from(edit(index.toString())));
    for (const { suffix } of encodings) this.#files.delete(indexPath + suffix);
  }

  serve({ method, url = '/', headers }: IncomingMessage, response: ServerResponse): void {
    const reject = (status: 404 | 405 | 503, problem: string): void =>
      sendProblem(response, new Rejection(status, problem));
    const [requested = ''] = url.split('?', 1);
    // The console routes all other paths in the browser.
    const path = this.#files.has(requested) || requested.startsWith(assets) ? requested : indexPath;
    if (method !== 'GET' && method !== 'HEAD') {
      response.setHeader('Allow', 'GET, HEAD');
      reject(405, 'the console accepts only GET and HEAD. The API is under /v1/');
    } else if (path === indexPath && !/^\/console\/[^/]*$/.test(requested)) {
      const location = pageUrlFrom(requested) + url.slice(requested.length);
      response.writeHead(302, { Location: location, 'Content-Length': 0 }).end();
    } else if (!this.#files.has(indexPath)) {
      reject(503, 'the console has not been built. Run "npm run build:console", and then restart Kindred');
    } else if (!this.#files.has(path)) {
      reject(404, 'this version of the console has no such file. Reload the page');
    } else this.#send(path, headers['accept-encoding'] ?? '', response);
  }

  #send(path: string, acceptEncoding: string, response: ServerResponse): void {
    const accepted = acceptEncoding
      .toLowerCase()
      .split(',')
      .filter((item) => !/;\s*q=0(\.0*)?\s*$/.test(item))
      .map((item) => item.split(';', 1)[0]?.trim());
    const encoding = encodings.find(
      ({ name, suffix }) => accepted.includes(name) && this.#files.has(path + suffix),
    );
    const body = this.#files.get(path + (encoding?.suffix ?? '')) as Buffer;
    response.writeHead(200, {
      ...securityHeaders,
      ...(encoding && { 'Content-Encoding': encoding.name }),
      'Content-Type': contentTypes[extname(path)] ?? 'application/octet-stream',
      'Content-Length': body.length,
      // The name of each asset contains a hash of its contents.
      'Cache-Control': path.startsWith(assets) ? 'public, max-age=31536000, immutable' : 'no-cache',
      Vary: 'Accept-Encoding',
    });
    response.end(body);
  }
}

/**
 * Returns the relative URL of the nearest page. The node doesn't know which path prefix a proxy has removed, so all of the console's
 * URLs are relative, and they resolve correctly only from a page that is directly below `/console/`.
 */
function pageUrlFrom(requested: string): string {
  if (!requested.startsWith(prefix)) return 'console/';
  const [page = '', ...deeper] = requested.slice(prefix.length).split('/');
  return '../'.repeat(deeper.length) + (/^[a-z]+$/.test(page) ? page : '');
}
