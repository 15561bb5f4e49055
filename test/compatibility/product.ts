/** The entries of the package in one version. The tests of this folder use nothing else of it. */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type * as Scalebus from '../../src/index.ts';
import { type CommandResult, runCommand } from './run-command.ts';

/** What a program imports from `scalebus`, and the command line. An old release has only the older names of it. */
export type Product = typeof Scalebus & { readonly run: (...args: readonly string[]) => Promise<CommandResult> };

/** Discards what nodes log. */
export const quiet: Scalebus.Logger = { debug() {}, info() {}, warn() {}, error() {} };

/** Loads the sources of a checkout. */
export function loadSources(folder: string): Promise<Product> {
  return load(join(folder, 'src/index.ts'), join(folder, 'src/cli/main.ts'));
}

/** Loads a built package. */
export function loadPackage(folder: string): Promise<Product> {
  return load(join(folder, 'dist/index.js'), join(folder, 'dist/cli/main.js'));
}

async function load(index: string, main: string): Promise<Product> {
  const entry = (await import(pathToFileURL(index).href)) as typeof Scalebus;
  return { ...entry, run: (...args) => runCommand(main, args) };
}
