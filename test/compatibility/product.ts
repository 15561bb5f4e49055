/** The entries of the package in one version. */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type * as Scalebus from '../../src/index.ts';
import { buildRelease, todayFolder } from './previous-release.ts';
import { type CommandResult, runCommand } from './run-command.ts';

/** What a program imports from `scalebus`, and the command line. A release lacks the names that came after it. */
export type Product = typeof Scalebus & { readonly run: (...args: readonly string[]) => Promise<CommandResult> };

/** Discards what nodes log. */
export const quiet: Scalebus.Logger = { debug() {}, info() {}, warn() {}, error() {} };

/** Loads the sources of this checkout. */
export function loadToday(): Promise<Product> {
  return load(join(todayFolder, 'src/index.ts'), join(todayFolder, 'src/cli/main.ts'));
}

/** Loads a built package, by default that of the previous release. */
export function loadRelease(folder: string = buildRelease()): Promise<Product> {
  return load(join(folder, 'dist/index.js'), join(folder, 'dist/cli/main.js'));
}

async function load(index: string, main: string): Promise<Product> {
  const entry = (await import(pathToFileURL(index).href)) as typeof Scalebus;
  return { ...entry, run: (...args) => runCommand(main, args) };
}
