import { type Query, withQuery } from './addresses.ts';

/**
 * Returns the name of the current view from the URL hash. The URL holds the whole state of a view, so that it can be
 * shared.
 */
export function viewName(): string {
  return /^#\/([\w-]*)/.exec(location.hash)?.[1] ?? '';
}

function parameters(): URLSearchParams {
  return new URLSearchParams(/\?.*/.exec(location.hash)?.[0]);
}

/** Returns a parameter of the current view, or an empty string if it is absent. */
export function parameter(name: string): string {
  return parameters().get(name) ?? '';
}

/** Returns the URL of a view. */
export function linkTo(view: string, query?: Query): string {
  return withQuery(`#/${view}`, query);
}

/** Returns the URL of the current view with some parameters changed. */
export function linkWith(query: Query): string {
  return linkTo(viewName(), { ...Object.fromEntries(parameters()), ...query });
}
