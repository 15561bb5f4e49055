import type { ComponentType, VNode } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { Notice } from './basics.tsx';

/** A component whose code is loaded when it is first shown. */
export function lazy<Props extends object>(load: () => Promise<ComponentType<Props>>): (props: Props) => VNode {
  let Loaded: ComponentType<Props> | undefined;
  return function Lazy(props) {
    const [state, setState] = useState<'loading' | 'loaded' | 'failed'>('loading');
    const loadComponent = async (): Promise<void> => {
      try {
        Loaded ??= await load();
        setState('loaded');
      } catch (error) {
        reportError(error);
        setState('failed');
      }
    };
    useEffect(() => void loadComponent(), []);
    if (Loaded !== undefined) return <Loaded {...props} />;
    // Only a reload helps: browsers do not retry a failed module, and an upgrade of the node renames the files.
    if (state === 'failed') return <Notice text="This part of the page did not load. Load the page again." />;
    return (
      <p class="empty" aria-busy="true">
        Loading…
      </p>
    );
  };
}
