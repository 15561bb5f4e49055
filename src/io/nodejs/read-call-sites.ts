/** Returns the stack frames, starting at the caller. The result is empty if `Error` is frozen. */
export function readCallSites(framesMax: number): readonly NodeJS.CallSite[] {
  // oxlint-disable-next-line typescript/unbound-method -- it is only put back
  const { prepareStackTrace, stackTraceLimit } = Error;
  let callSites: readonly NodeJS.CallSite[] = [];
  // Read the structured frames, because source maps or the program's tools may rewrite the stack string.
  const read = (_error: Error, sites: readonly NodeJS.CallSite[]): void => {
    callSites = sites.slice(1);
  };
  // Unlike an assignment, `Reflect.set` does not throw if `Error` is frozen.
  Reflect.set(Error, 'prepareStackTrace', read);
  Reflect.set(Error, 'stackTraceLimit', framesMax + 1);
  try {
    Reflect.get(new Error('only its frames are read'), 'stack');
  } finally {
    Reflect.set(Error, 'prepareStackTrace', prepareStackTrace);
    Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
  }
  return callSites;
}
