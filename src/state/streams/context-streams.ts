import { withoutMeta } from '../../cluster/rpc/context-meta.ts';
import type { FeatureHost } from '../../host/feature.ts';
import type { EventStream, Streams } from './api.ts';
import { streams as streamsFeature } from './feature.ts';

/**
 * Wraps `Streams` for use by programs, so that the context of the current call or event travels with what they append
 * or schedule. The context is carried in the header `meta`. A `meta` header that the program passes itself is dropped,
 * so that forwarding a client's headers does not let that client choose it. Built-in modules use the unwrapped API,
 * which stores headers unchanged.
 */
export function toProgramStreams(host: FeatureHost, streams: Streams): Streams {
  // `keep` creates the wrapper once for each node.
  return host.keep('streams of the program', (): Streams => {
    const { contexts } = host.clusterParts;
    const setMeta: typeof withoutMeta =
      contexts === undefined ? withoutMeta : (options) => contexts.addHeaders(options);
    const views = new WeakMap<EventStream, EventStream>();
    const toView = (stream: EventStream): EventStream => {
      const view = views.get(stream) ?? createView(stream, setMeta);
      views.set(stream, view);
      return view;
    };
    return {
      ...streams,
      define: async (...input) => toView(await (await host.use(streamsFeature)).defineAtStart(...input)),
      update: async (...input) => toView(await streams.update(...input)),
      open: async (...input) => toView(await streams.open(...input)),
      publishAt: (at, topic, value, options = {}) => streams.publishAt(at, topic, value, setMeta(options)),
    };
  });
}

function createView(stream: EventStream, setMeta: typeof withoutMeta): EventStream {
  return {
    name: stream.name,
    append: (value, options = {}) => stream.append(value, setMeta(options)),
    read: stream.read.bind(stream),
    consumer: stream.consumer.bind(stream),
    info: () => stream.info(),
  };
}
