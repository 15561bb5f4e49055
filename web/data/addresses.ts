/**
 * Gives the web console type-checked access to the HTTP API. The server declares each endpoint as an operation, with a
 * route, an `input` type and a response type (`answer`). The types here are derived from those declarations, so the
 * compiler checks each path, its parameters and the use of its response.
 */
import type { SessionInfo } from '../../src/console/access/session-handlers.ts';
import type { KnownOperation } from './known-operations.ts';

interface OperationTypes {
  readonly input: unknown;
  readonly answer: unknown;
}

/** Maps the path of each operation with this HTTP method to its input and response types. */
type OperationsByPath<Method extends string> = {
  [
    Operation in KnownOperation as Operation extends { readonly http: `${Method} /api/${infer Path}` } ? Path : never
  ]: Operation extends {
    readonly types?: infer Types extends OperationTypes;
  }
    ? Types
    : never;
};

/** The GET addresses under `api/`, with their types. Those listed here need no login, and so are not operations. */
export type GetEndpoints = OperationsByPath<'GET'> & {
  session: { input: unknown; answer: SessionInfo | null };
  oidc: { input: unknown; answer: boolean };
  link: { input: unknown; answer: boolean };
};

/** The POST addresses under `api/`, with their types. */
export type PostEndpoints = OperationsByPath<'POST'> & {
  login: { input: { name: string; password: string }; answer: null };
  link: { input: { token: string }; answer: boolean };
  logout: { input: object; answer: null };
};

/** The response type of each operation. `npm run operations` generates the OpenAPI schemas from it. */
export type Answers = { [Path in keyof OperationsByPath<string>]: OperationsByPath<string>[Path]['answer'] };

/** The type of a value after it was sent as JSON. */
type AsJson<Value> = Value extends Uint8Array
  ? { readonly base64: string }
  : Value extends number | string
    ? Value
    : Value extends object
      ? { [Name in keyof Value]: AsJson<Value[Name]> }
      : Value;

/**
 * An API path with its parameters, branded with the type of its response. The two properties exist only for the
 * compiler.
 */
export type Address<Result> = string & { readonly answer?: Result; readonly isAddress: true };

/** Query parameters. Empty ones are omitted. */
export type Query = Readonly<Record<string, string | number | boolean | readonly string[] | undefined>>;

/** Appends query parameters to a path. */
export function withQuery(path: string, query: Query = {}): string {
  const pairs = Object.entries(query).flatMap(([name, value = '']) => [value].flat().map((one) => [name, String(one)]));
  const text = new URLSearchParams(pairs.filter(([, value]) => value !== '')).toString();
  return text === '' ? path : `${path}?${text.replaceAll('%2F', '/')}`;
}

/** Substitutes inputs for the `{name}` placeholders of a path. Returns the path and the remaining inputs. */
export function fillPath<Value>(
  path: string,
  input: Readonly<Record<string, Value>>,
): readonly [path: string, rest: Readonly<Record<string, Value>>] {
  return [
    path.replaceAll(/\{(\w+)\}/g, (_all, name: string) => encodeURIComponent(String(input[name]))),
    Object.fromEntries(Object.entries(input).filter(([name]) => !path.includes(`{${name}}`))),
  ];
}

/** The parameters of an operation. Each may also be a string from the address bar. */
type QueryOf<Input> = { readonly [Name in keyof Input]: Input[Name] | string };

/** Builds the address of a GET operation. */
export function address<Path extends keyof GetEndpoints>(
  path: Path,
  query?: QueryOf<GetEndpoints[Path]['input']>,
): Address<AsJson<GetEndpoints[Path]['answer']>>;
export function address(path: string, query: Query = {}): string {
  return withQuery(...fillPath(path, query));
}
