import type { AdminArea } from '../cluster/access/api.js';
import type { Caller } from './access/caller.js';
import type { Answer, ConsoleRequest } from './http-message.js';
import type { Fields, RouteInput } from './route-input.js';

/** One address of the HTTP interface. The OpenAPI document, the check of rights and the audit log are made from it. */
export interface Route {
  readonly method: 'GET' | 'POST';
  /** `/api/services/{service}`: a part in braces is a parameter. */
  readonly path: string;
  readonly summary: string;
  /** GET needs the right `view` for this area, POST needs `manage`. With `own`, the route itself asks the caller. */
  readonly area: AdminArea | 'own';
  /** A POST that only tries something. It is not in the audit log. */
  readonly isTrial?: boolean;
  /** It answers with server-sent events. The text names them. */
  readonly events?: string;
  /** What may follow the question mark. */
  readonly query?: Fields;
  /** The fields of the JSON body. Without it the body is any value, or none. */
  readonly body?: Fields;
  run(call: RouteCall): Answer | Promise<Answer>;
}

/** A request that a route takes. */
export interface RouteCall {
  readonly request: ConsoleRequest;
  readonly caller: Caller;
  /** The checked parameters of path, query and body. */
  readonly input: RouteInput;
}

/** A route that matches a request. */
export interface FoundRoute {
  readonly route: Route;
  readonly path: Readonly<Record<string, string>>;
}

/** Finds the route of a path. Returns the methods that the path has, when it has no other one. */
export function findRoute(
  routes: readonly Route[],
  method: string,
  path: string,
): FoundRoute | { readonly methods: readonly string[] } {
  const parts = path.split('/');
  const methods: string[] = [];
  for (const route of routes) {
    const values = matchPath(route.path.split('/'), parts);
    if (values === undefined) continue;
    if (route.method === method) return { route, path: values };
    methods.push(route.method);
  }
  return { methods };
}

function matchPath(wanted: readonly string[], given: readonly string[]): Record<string, string> | undefined {
  if (wanted.length !== given.length) return undefined;
  const values: Record<string, string> = {};
  for (const [index, part] of wanted.entries()) {
    const text = given[index] ?? '';
    if (!part.startsWith('{')) {
      if (part !== text) return undefined;
      continue;
    }
    const value = decodePart(text);
    if (value === undefined) return undefined;
    values[part.slice(1, -1)] = value;
  }
  return values;
}

function decodePart(text: string): string | undefined {
  try {
    return decodeURIComponent(text);
  } catch {
    // Not UTF-8 behind a percent sign: no route has such a name.
    return undefined;
  }
}
