import type { Shape } from '../config/field.ts';
import type { FeatureEntry, Operation } from '../host/operations/operation.ts';

/**
 * An endpoint of the HTTP API. It serves one *operation*, the declaration of a request with its inputs, permission and
 * handler, and says where in an HTTP request each input is.
 */
export interface Route {
  readonly method: string;
  /** A path such as `/api/services/{service}`, in which a segment in braces is an input. */
  readonly path: string;
  /** The inputs that are query parameters. */
  readonly query: Shape;
  /** The fields of the JSON body. If undefined, the body is any value, or none. */
  readonly body: Shape | undefined;
  readonly operation: Operation;
}

/** Creates the routes of the operations that have an HTTP endpoint. */
export function toRoutes(entries: readonly FeatureEntry[]): readonly Route[] {
  return entries.flatMap((operation) => {
    if (operation.kind !== 'operation' || operation.http === undefined) return [];
    const [method = '', path = ''] = operation.http.split(' ');
    const nonPathInputs = Object.fromEntries(
      Object.entries(operation.input).filter(([name]) => !path.includes(`{${name}}`)),
    );
    const hasBody = method === 'POST' && operation.takesAnyBody !== true;
    return [
      { method, path, query: hasBody ? {} : nonPathInputs, body: hasBody ? nonPathInputs : undefined, operation },
    ];
  });
}

/** A route that matches a request. */
export interface FoundRoute {
  readonly route: Route;
  /** The values of the path's segments in braces, by name. */
  readonly path: Readonly<Record<string, string>>;
}

/** Finds the route of a request. If no route has its method, returns the methods that the path supports. */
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

function matchPath(pattern: readonly string[], segments: readonly string[]): Record<string, string> | undefined {
  if (pattern.length !== segments.length) return undefined;
  const values: Record<string, string> = {};
  for (const [index, part] of pattern.entries()) {
    const text = segments[index] ?? '';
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
    // The percent-encoding is invalid, so no route matches.
    return undefined;
  }
}
