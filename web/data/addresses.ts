import type { SessionInfo } from '../../src/console/access/session-answers.js';
import type { KnownOperation } from './known-operations.js';

interface Types {
  readonly input: unknown;
  readonly answer: unknown;
}

type Declared<Method extends string> = {
  [One in KnownOperation as One extends { readonly http: `${Method} /api/${infer Path}` } ? Path : never]: One extends {
    readonly types?: infer Found extends Types;
  }
    ? Found
    : never;
};

/** The addresses below `api/` that are read, with their types. Those of the session need no login, and so are no operations. */
export type Reads = Declared<'GET'> & {
  session: { input: unknown; answer: SessionInfo | null };
  oidc: { input: unknown; answer: boolean };
};

/** The addresses below `api/` that change something, with their types. */
export type Changes = Declared<'POST'> & {
  login: { input: { name: string; password: string }; answer: null };
  logout: { input: object; answer: null };
};

/** What each operation answers. `npm run operations` makes the schemas of OpenAPI from it. */
export type Answers = { [Path in keyof Declared<string>]: Declared<string>[Path]['answer'] };

/** A value as it arrives in JSON. */
type AsJson<Value> = Value extends Uint8Array
  ? { readonly base64: string }
  : Value extends number | string
    ? Value
    : Value extends object
      ? { [Name in keyof Value]: AsJson<Value[Name]> }
      : Value;

/** An address with its parameters. */
export type Address<Answer> = string & { readonly answer?: Answer; readonly isAddress: true };

/** Parameters of an address. Empty ones are left out. */
export type Query = Readonly<Record<string, string | number | boolean | readonly string[] | undefined>>;

/** A path with its parameters. */
export function withQuery(path: string, query: Query = {}): string {
  const given = Object.entries(query).flatMap(([name, value = '']) => [value].flat().map((one) => [name, String(one)]));
  const text = new URLSearchParams(given.filter(([, value]) => value !== '')).toString();
  return text === '' ? path : `${path}?${text.replaceAll('%2F', '/')}`;
}

/** Puts the inputs that a path names in braces into it, and returns the others. */
export function fillPath<Value>(
  path: string,
  input: Readonly<Record<string, Value>>,
): readonly [path: string, rest: Readonly<Record<string, Value>>] {
  return [
    path.replaceAll(/\{(\w+)\}/g, (_all, name: string) => encodeURIComponent(String(input[name]))),
    Object.fromEntries(Object.entries(input).filter(([name]) => !path.includes(`{${name}}`))),
  ];
}

/** A parameter may also be a text from the address bar. */
type QueryOf<Input> = { readonly [Name in keyof Input]: Input[Name] | string };

/** The address at which an operation is read. */
export function address<Path extends keyof Reads>(
  path: Path,
  query?: QueryOf<Reads[Path]['input']>,
): Address<AsJson<Reads[Path]['answer']>>;
export function address(path: string, query: Query = {}): string {
  return withQuery(...fillPath(path, query));
}
