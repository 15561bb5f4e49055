import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import type { Variables } from '../../config/field.ts';
import { readVariable } from '../../config/settings.ts';
import { isLoopbackHost } from '../../base/address.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import { isOtherProject, type Project } from '../../base/project.ts';
import { findProject } from '../../io/nodejs/find-project.ts';

/**
 * The URL of a *console*, the web server of a node, and the API token for it. With a login, commands go through that
 * console and need no cluster key. `scalebus login` saves one in the user's config directory.
 */
export interface Login {
  /** URL of the console. It ends with a slash. */
  readonly url: string;
  /** Undefined if the user has given only the URL. */
  readonly token: string | undefined;
}

interface SavedLogin extends Login {
  readonly token: string;
  /** Set for a console on this machine. Commands in another project then use their own cluster. */
  readonly project: Project;
}

/** Default URL of a console. */
export const defaultConsoleUrl = 'http://127.0.0.1:7780/';

/**
 * Returns the login that a command uses, or `undefined` if it connects directly to the cluster port of a node. `node`
 * and `key` are the values of `--node` and `--key`, or of their variables. A saved token is sent only to the console
 * that issued it.
 */
export function findLogin(env: Variables, node: string | undefined, key: string | undefined): Login | undefined {
  const token = readVariable(env, 'SCALEBUS_TOKEN');
  if (node !== undefined && /^https?:\/\//.test(node)) {
    const url = toConsoleUrl(node);
    const saved = token === undefined ? readLogin(env) : undefined;
    return saved?.url === url ? saved : { url, token };
  }
  if (key !== undefined) return undefined;
  // A certificate, like the key, is a credential for the cluster port.
  const targetsClusterPort = node !== undefined || readVariable(env, 'SCALEBUS_TLS_CERT') !== undefined;
  if (token === undefined) return targetsClusterPort ? undefined : readLoginOfProject(env);
  if (node === undefined) return { url: defaultConsoleUrl, token };
  throw new ClusterError(
    'invalid-options',
    'with SCALEBUS_TOKEN, give the URL of a console as --node or SCALEBUS_NODE',
  );
}

function readLoginOfProject(env: Variables): Login | undefined {
  const saved = readLogin(env);
  return saved === undefined || isOtherProject(saved.project, findProject()) ? undefined : saved;
}

/**
 * Normalizes the URL of a console. Throws `invalid-options` without quoting the input, which may contain a password.
 */
export function toConsoleUrl(text: string): string {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url === undefined || !/^https?:$/.test(url.protocol) || url.username + url.password + url.search !== '') {
    throw new ClusterError('invalid-options', 'give the URL of a console without a user, such as https://HOST:7780');
  }
  return url.origin + url.pathname.replace(/\/?$/, '/');
}

/** Reads the login that `scalebus login` has saved, if any. */
export function readLogin(env: Variables): SavedLogin | undefined {
  const path = findPath(env);
  if (path === undefined || !existsSync(path)) return undefined;
  const saved = parseLogin(readFileSync(path, 'utf8'));
  const [url, token] = [readField(saved, 'url'), readField(saved, 'token')];
  const project = [readField(saved, 'project')].flat().filter((id) => typeof id === 'number');
  if (typeof url === 'string' && typeof token === 'string') return { url, token, project };
  throw new ClusterError('invalid-options', `${path} is corrupt: delete it, and use scalebus login`);
}

/** Returns the path of the login file. Throws `invalid-options` if the user has no home directory. */
export function loginPath(env: Variables): string {
  const path = findPath(env);
  if (path !== undefined) return path;
  throw new ClusterError('invalid-options', 'there is no directory for the login: set HOME or XDG_CONFIG_HOME');
}

/** Writes a file that only its owner can read. */
export function saveLogin(path: string, login: Login): void {
  mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
  // Delete first, because an existing file would retain its mode.
  rmSync(path, { force: true });
  const project = isLocal(login.url) ? findProject() : [];
  writeFileSync(path, `${JSON.stringify({ ...login, project })}\n`, { mode: 0o600, flag: 'wx' });
}

/** Whether a console is on this machine. */
export function isLocal(url: string): boolean {
  return isLoopbackHost(new URL(url).hostname.replaceAll(/[[\]]/g, ''));
}

function findPath(env: Variables): string | undefined {
  const home = readVariable(env, 'HOME') ?? readVariable(env, 'USERPROFILE');
  const directory = readVariable(env, 'XDG_CONFIG_HOME') ?? (home === undefined ? undefined : join(home, '.config'));
  return directory === undefined ? undefined : join(directory, 'scalebus', 'login.json');
}

function parseLogin(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    // The parser's error would show a part of the token. The caller reports the file instead.
    return undefined;
  }
}
