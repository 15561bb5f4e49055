import { useEffect, useState } from 'preact/hooks';
import { type Loaded, messageOf, useVisible } from './api.ts';

/** Debounce delay. Changes of `key` in quicker succession, as from typing, cause only one load. */
const debounceMs = 150;

/**
 * Like `useApi`, for a result that takes several requests. `key` must cover everything that `load` depends on. After
 * `key` changes, the previous result stays, with `isStale` set, until the new one arrives, so that the layout and the
 * focus are preserved. If `everyMs` is 0, it reloads only after an error.
 */
export function useLoad<T>(
  key: string,
  load: () => Promise<T>,
  everyMs: number,
): Loaded<T> & { readonly isStale: boolean } {
  const [state, setState] = useState<Loaded<T> & { readonly key?: string }>({});
  const isVisible = useVisible();
  useEffect(() => {
    if (!isVisible) return undefined;
    let isActive = true;
    const read = async (): Promise<void> => {
      const startMs = performance.now();
      const result = await load().then(
        (data) => ({ data }),
        (error: unknown) => ({ error: messageOf(error) }),
      );
      if (!isActive) return;
      setState((before) => ({ key, data: before.key === key ? before.data : undefined, ...result }));
      const pauseMs = 'error' in result ? everyMs || 10_000 : everyMs;
      // Waits at least ten times as long as the load took, so that slow loads do not keep the server busy.
      if (pauseMs > 0) timer = window.setTimeout(begin, Math.max(pauseMs, 10 * (performance.now() - startMs)));
    };
    const begin = (): void => void read();
    let timer = window.setTimeout(begin, state.key === undefined ? 0 : debounceMs);
    return () => {
      isActive = false;
      clearTimeout(timer);
    };
  }, [key, everyMs, isVisible]);
  return { ...state, isStale: state.key !== key };
}
