/**
 * The data directories that each release has written. A *record* is a directory of `test/fixtures/releases`, named after the commit of its
 * release. It has *samples*: `data.tar.zst` has a directory for each one, and `samples.json` says what the release itself found in it.
 */
import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { zstdDecompressSync } from 'node:zlib';
import type { ClusterNode, NodeOptions } from '../../../src/index.ts';
import { type Product, quiet } from '../product.ts';

export const recordsFolder: string = join(import.meta.dirname, '../../fixtures/releases');

/** An entry of `samples.json`. */
export interface Sample<Written = unknown> {
  /** When the last node had stopped. */
  readonly endMs: number;
  readonly written: Written;
}

/** Reads the samples of a record, by name. */
export function readSamples(commit: string): Readonly<Record<string, Sample>> {
  return JSON.parse(readFileSync(join(recordsFolder, commit, 'samples.json'), 'utf8')) as Record<string, Sample>;
}

/** A directory in which a product writes a sample, or opens one. */
export class Site {
  readonly product: Product;
  readonly folder: string;
  readonly #nodes: ClusterNode[] = [];

  constructor(product: Product, folder: string) {
    this.product = product;
    this.folder = folder;
  }

  /** Creates a node of its own cluster, on the data directory at `path`. The last part of the path is its name. */
  create(path: string, options: NodeOptions = {}): ClusterNode {
    const name = path.replace(/.*\//, '');
    const data = join(this.folder, path);
    const node = this.product.createNode({ name, label: name, data, port: 0, seeds: [], logger: quiet, ...options });
    this.#nodes.push(node);
    return node;
  }

  async start(path: string, options: NodeOptions = {}): Promise<ClusterNode> {
    const node = this.create(path, options);
    await node.start();
    return node;
  }

  /** Runs a command that must succeed, and returns its output. */
  async run(...words: readonly string[]): Promise<string> {
    const { exitCode, out, errors } = await this.product.run(...words);
    assert.equal(exitCode, 0, errors);
    return out;
  }

  /** Stops the nodes, the newest first. */
  async stop(): Promise<void> {
    for (const node of this.#nodes.splice(0).toReversed()) await node.stop();
  }
}

/** A copy of a sample. */
export interface OpenedSample<Written> extends Disposable {
  readonly folder: string;
  readonly written: Written;
}

/**
 * Unpacks a sample. Until it is disposed, the date goes on from the end of its recording, so that nothing in it has expired, whenever the
 * test runs. Stop its nodes before that.
 */
export function openSample<Written>(commit: string, name: string): OpenedSample<Written> {
  const { endMs, written } = (readSamples(commit)[name] ?? assert.fail(`${commit} has no ${name}`)) as Sample<Written>;
  const cwd = mkdtempSync(join(tmpdir(), 'scalebus-sample-'));
  const input = zstdDecompressSync(readFileSync(join(recordsFolder, commit, 'data.tar.zst')));
  execFileSync('tar', ['-xf', '-', name], { cwd, input });
  const date = shiftDate(endMs + 1000 - Date.now());
  return {
    folder: join(cwd, name),
    written,
    [Symbol.dispose]() {
      date[Symbol.dispose]();
      rmSync(cwd, { recursive: true });
    },
  };
}

/** Adds an offset to `Date.now`, from which nodes take the date, until the result is disposed. Timers are not affected. */
function shiftDate(offsetMs: number): Disposable {
  const readDate = Date.now.bind(Date);
  Date.now = () => readDate() + offsetMs;
  return { [Symbol.dispose]: () => void (Date.now = readDate) };
}
