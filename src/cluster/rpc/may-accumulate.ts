import type { OperatorFunction } from 'rxjs';
import { Observable } from 'rxjs/internal/Observable';
import { map } from 'rxjs/internal/operators/map';
import { mergeMap } from 'rxjs/internal/operators/mergeMap';
import { mergeScan } from 'rxjs/internal/operators/mergeScan';
import { scan } from 'rxjs/internal/operators/scan';
import { switchMap } from 'rxjs/internal/operators/switchMap';
import { switchScan } from 'rxjs/internal/operators/switchScan';
import { SafeSubscriber, Subscriber } from 'rxjs/internal/Subscriber';
import { readCallSites } from '../../io/nodejs/read-call-sites.ts';

/**
 * Number of stack frames to read: enough to reach the operator through the constructors of its subscriber, but not the
 * next operator.
 */
const framesMax = 15;
const operatorFile = /[/\\]internal[/\\]operators[/\\](\w+)\.js:/;
const accumulatingFiles = new Set(['scanInternals', 'mergeScan', 'switchScan']);
let accumulatingSites: ReadonlySet<string> | undefined;

/**
 * Returns true if an RxJS operator may be `scan`, `mergeScan` or `switchScan`, whose outputs contain earlier values.
 * `guardPipeline` needs to know, because such an output mixes several requests and must not run in the context of one
 * of them.
 *
 * From outside they behave exactly like `map`, `mergeMap` and `switchMap`, so only the call stack distinguishes them.
 * Call it from the `add` method of the operator's output, while the operator creates its first subscriber.
 */
export function mayAccumulate(subscriber: object): boolean {
  const sites = readSites();
  const files = sites.flatMap((site) => operatorFile.exec(site)?.[1] ?? []);
  if (files.length > 0) return files.some((file) => accumulatingFiles.has(file));
  // In a bundle, the stack does not show the files of RxJS. Code positions can still be compared, even after minifying,
  // but only within our own copy of RxJS. If that is impossible too, assume that the operator accumulates.
  if (sites.length === 0 || !(subscriber instanceof Subscriber)) return true;
  const accumulating = (accumulatingSites ??= findAccumulatingSites());
  return sites.some((site) => accumulating.has(site));
}

/**
 * Finds the call sites that occur when an accumulating operator subscribes, but not when its plain counterpart does.
 */
function findAccumulatingSites(): ReadonlySet<string> {
  const plain = new Set([map(nothing), mergeMap(nothing), switchMap(nothing)].flatMap(captureSubscribeSites));
  const all = [scan(nothing), mergeScan(nothing, 0), switchScan(nothing, 0)].flatMap(captureSubscribeSites);
  return new Set(all.filter((site) => !plain.has(site)));
}

/** Subscribes to an operator, and returns the call stack at the moment when it creates its first subscriber. */
function captureSubscribeSites(operator: OperatorFunction<never, unknown>): readonly string[] {
  let sites: readonly string[] | undefined;
  const output = new SafeSubscriber<unknown>();
  output.add = () => void (sites ??= readSites());
  operator(new Observable<never>()).subscribe(output);
  return sites ?? [];
}

function readSites(): readonly string[] {
  return readCallSites(framesMax).map((at) => `${at.getFileName()}:${at.getLineNumber()}:${at.getColumnNumber()}`);
}

function nothing(): never[] {
  return [];
}
