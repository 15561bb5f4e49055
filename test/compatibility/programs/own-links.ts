/** Links of a program, whose views have no `release`. */
import type { ClusterNode, Link, Links } from 'scalebus';

type Sink = Parameters<Link['open']>[1];
type Acceptor = Parameters<Links['serve']>[1];
type Incoming = Parameters<Acceptor>[0];

interface View extends Omit<Incoming['payload'], 'release' | 'set'> {
  set(): this;
}

/** Gives a view to the package. */
export function deliver(accept: Acceptor, incoming: Omit<Incoming, 'payload'>, payload: View): Sink {
  const sink: Sink = accept({ ...incoming, payload });
  sink.onNext(payload);
  return sink;
}

/** Uses its own links and those of a node in the same places. */
export function collect({ parts }: ClusterNode, own: Links): readonly [readonly Links[], readonly Link[]] {
  const [all, each] = [[parts.links()], [...parts.links().links()]];
  all.push(own);
  each.push(...own.links());
  return [all, each];
}
