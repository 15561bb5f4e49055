import { useEffect, useState } from 'preact/hooks';
import { type DeclaredKinds, type FormSchema, resolveRefs } from './form-schema.ts';

let cached: DeclaredKinds | undefined;

async function load(): Promise<DeclaredKinds> {
  const { declaredKinds } = await import('./declared-kinds.ts');
  return (cached ??= { ...declaredKinds, parts: resolveRefs(declaredKinds.parts) });
}

/**
 * Returns the schemas of the resource kinds, or `undefined` while they load. They are a static file of the page, so
 * they need no permission.
 */
export function useDeclaredKinds(): DeclaredKinds | undefined {
  // The schemas are in `cached`. Setting a new state object only triggers a render, or reports the failure to load.
  const [state, setState] = useState<{ readonly error?: unknown }>({});
  useEffect(() => {
    if (cached !== undefined) {
      setState({});
      return;
    }
    load().then(
      () => setState({}),
      (error: unknown) => setState({ error }),
    );
  }, []);
  // The error boundary of the view shows this message after "This view has failed: ".
  if ('error' in state) throw new Error('its forms did not load. Load the page again.', { cause: state.error });
  return cached;
}

/**
 * Returns the schema of a resource kind, or `undefined` while it loads and for a kind that a program has defined. The
 * schema has cycles instead of `$ref`, so the schema of any field can be passed to a form.
 */
export function useKindSchema(kind: string): FormSchema | undefined {
  const declared = useDeclaredKinds();
  return declared?.kinds.includes(kind) === true ? declared.parts[kind] : undefined;
}
