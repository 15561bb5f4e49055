import { type Query, withQuery } from './addresses.js';

/** The name of the view in the address. The address holds the whole state of a view, so it can be shared. */
export function viewName(): string {
  return /^#\/([\w-]*)/.exec(location.hash)?.[1] ?? '';
}

function parameters(): URLSearchParams {
  return new URLSearchParams(/\?.*/.exec(location.hash)?.[0]);
}

/** A parameter of the view; empty if it is not given. */
export function parameter(name: string): string {
  return parameters().get(name) ?? '';
}

/** The address of a view. */
export function linkTo(view: string, query?: Query): string {
  return withQuery(`#/${view}`, query);
}

/** The address of this view with some parameters changed. */
export function linkWith(query: Query): string {
  return linkTo(viewName(), { ...Object.fromEntries(parameters()), ...query });
}
