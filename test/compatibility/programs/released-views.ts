/** A program that calls `release` on the views of a node's links. */
import type { ClusterNode, Link } from 'scalebus';

type Opening = Parameters<Link['open']>;

/** Reaches a view in each way. */
export function listen({ parts }: ClusterNode, ...[request, sink]: Opening): void {
  const links = parts.links();
  links.serve('relay', ({ payload, stream }) => {
    payload.release();
    stream.link.open(request, { ...sink, onNext: (view) => view.release() });
    return { ...sink, onNext: (view) => view.release() };
  });
  links.findLink('a')?.open(request, { ...sink, onNext: (view) => view.release() });
  links.links()[0]?.open(request, { ...sink, onNext: (view) => view.release() });
  links.listen(({ link }) => void link.open(request, { ...sink, onNext: (view) => view.release() }));
}
