import { randomBytes } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join, resolve } from 'node:path';
import { isRecord } from '../../config/field-errors.ts';
import { ClusterError, errorText, readField } from '../../base/errors.ts';
import { fileMode, directoryMode } from '../../io/nodejs/private-directory.ts';
import { createNodeFiles } from './node-templates.ts';
import { findNodeFiles, layout } from './project-layout.ts';
import { sampleFiles } from './sample-files.ts';

/** Number of random bytes in each secret. Passwords are shorter, because people may have to type them. */
const secretBytes = { 'cluster-key': 32, 'data-key': 32, 'admin-password': 12, 'operator-password': 12 };
const scripts = { dev: 'scalebus dev', test: 'node --test' };

/**
 * Writes the project files that are missing from the directory, and returns the lines to print. Throws
 * `invalid-options`.
 */
export function initProject(directory: string, nodes: 1 | 3): readonly string[] {
  const existingNodeFiles = findNodeFiles(directory);
  // A sample that somebody has deleted from a project must not come back.
  const isProject = existingNodeFiles.length > 0 && existsSync(join(directory, layout.resources));
  const manifest = planManifest(directory);
  checkIgnored(directory);
  const advice = [...adviseOnDataKey(directory), ...adviseOnGit(directory)];
  const publicFiles = {
    ...(nodes === 1 && isProject ? {} : createNodeFiles(nodes)),
    ...(isProject ? {} : sampleFiles),
  };
  const privateFiles = {
    // The .gitignore files are written first, so that git never sees a secret.
    [`${layout.secrets}/.gitignore`]: '*\n',
    [`${layout.data}/.gitignore`]: '*\n',
    ...Object.fromEntries(
      Object.entries(secretBytes).map(([name, bytes]) => [
        `${layout.secrets}/${name}`,
        `${randomBytes(bytes).toString('hex')}\n`,
      ]),
    ),
  };
  const lines = [
    ...Object.entries(publicFiles).map(([path, text]) => writeNew(directory, path, text, false)),
    ...Object.entries(privateFiles).map(([path, text]) => writeNew(directory, path, text, true)),
  ];
  if (manifest.text !== undefined) writeFileSync(join(directory, 'package.json'), manifest.text);
  const supersedesSingleNode = existingNodeFiles.includes(layout.node) && nodes === 3;
  return [
    ...lines,
    ...manifest.lines,
    '',
    ...advice,
    ...(supersedesSingleNode
      ? [`dev now runs the nodes in ${layout.nodes}/, and not ${layout.node}. They start empty.`]
      : []),
    ...(isInstalled(directory)
      ? []
      : ['The service imports scalebus, so first install it in this directory with npm.']),
    'Start it with: npx scalebus dev',
  ];
}

/** Writes a file unless it exists, and returns the line that reports which happened. */
function writeNew(directory: string, path: string, text: string, isPrivate: boolean): string {
  const file = join(directory, path);
  try {
    mkdirSync(dirname(file), { recursive: true, mode: isPrivate ? directoryMode : 0o777 });
    writeFileSync(file, text, { flag: 'wx', mode: isPrivate ? fileMode : 0o666 });
    return `created  ${path}`;
  } catch (cause) {
    if (readField(cause, 'code') === 'EEXIST' && readField(cause, 'syscall') === 'open') return `kept     ${path}`;
    throw new ClusterError('invalid-options', `${path} cannot be written: ${errorText(cause)}`, { cause });
  }
}

/** Throws if an existing .gitignore in the secrets or data directory does not ignore everything. */
function checkIgnored(directory: string): void {
  for (const path of [`${layout.secrets}/.gitignore`, `${layout.data}/.gitignore`]) {
    const file = join(directory, path);
    if (!existsSync(file) || /^\*\r?$/m.test(readFileSync(file, 'utf8'))) continue;
    throw new ClusterError('invalid-options', `${path} would let git see secrets: add a line with * to it`);
  }
}

/** Warns if the project has stored data but no data key. Must be called before the new key is written. */
function adviseOnDataKey(directory: string): readonly string[] {
  const [key, data] = [`${layout.secrets}/data-key`, join(directory, layout.data)];
  if (existsSync(join(directory, key)) || !existsSync(data)) return [];
  if (readdirSync(data).every((name) => name.startsWith('.'))) return [];
  return [
    `${layout.data}/ has stored data. The new data key cannot open the secrets in it, so its resources will not run.`,
    `Put the old ${key} back. If it is lost, delete ${layout.data}/ to start empty, which discards all stored data.`,
  ];
}

function adviseOnGit(directory: string): readonly string[] {
  const file = join(directory, '.gitignore');
  if (!existsSync(file) || /^[*/]*node_modules\b/m.test(readFileSync(file, 'utf8'))) return [];
  return ['Your .gitignore lets git see the installed packages: add a line with node_modules/ to it.'];
}

/** Returns the new content of package.json if a script is missing. Existing entries are preserved. */
function planManifest(directory: string): { readonly text?: string; readonly lines: readonly string[] } {
  const file = join(directory, 'package.json');
  if (!existsSync(file)) {
    return { text: `${JSON.stringify({ private: true, scripts }, undefined, 2)}\n`, lines: ['created  package.json'] };
  }
  const text = readFileSync(file, 'utf8').replace(/^\uFEFF/, '');
  const manifest = parseManifest(text);
  const existingScripts = isRecord(manifest['scripts']) ? manifest['scripts'] : {};
  const added = Object.entries(scripts).filter(([name]) => isScriptUnset(existingScripts[name]));
  const hasOtherTest = !isScriptUnset(existingScripts['test']) && existingScripts['test'] !== scripts.test;
  const lines = hasOtherTest ? [`kept     your script test; test the service with: ${scripts.test}`] : [];
  if (added.length === 0) return { lines };
  const indent = /^[ \t]+(?=")/m.exec(text)?.[0] ?? 2;
  const updatedText = `${JSON.stringify({ ...manifest, scripts: { ...existingScripts, ...Object.fromEntries(added) } }, undefined, indent)}\n`;
  return {
    text: text.includes('\r\n') ? updatedText.replaceAll('\n', '\r\n') : updatedText,
    lines: [...added.map(([name]) => `added    the script ${name} to package.json`), ...lines],
  };
}

/** True if a script is unset, or is the failing placeholder that `npm init` writes. */
function isScriptUnset(script: unknown): boolean {
  return script === undefined || script === 'echo "Error: no test specified" && exit 1';
}

function parseManifest(text: string): Readonly<Record<string, unknown>> {
  let manifest: unknown;
  try {
    manifest = JSON.parse(text);
  } catch (cause) {
    throw new ClusterError('invalid-options', `package.json is not valid JSON: ${errorText(cause)}`, { cause });
  }
  if (isRecord(manifest)) return manifest;
  throw new ClusterError('invalid-options', 'package.json has no object: correct it or delete it');
}

function isInstalled(directory: string): boolean {
  const searchPaths = createRequire(resolve(directory, 'package.json')).resolve.paths('scalebus') ?? [];
  return searchPaths.some((place) => existsSync(join(place, 'scalebus')));
}
