import { Listeners, type Unlisten } from '../../base/listeners.ts';

const listeners = new Listeners<void>();
const notifyListeners = (): void => listeners.tell();

/**
 * Calls the listener on `process.exit()` or a fatal exception. All listeners share one `exit` handler, because Node.js
 * warns about more than ten.
 */
export function listenExit(listener: () => void): Unlisten {
  if (listeners.size === 0) process.on('exit', notifyListeners);
  const unlisten = listeners.add(listener);
  return () => {
    unlisten();
    if (listeners.size === 0) process.off('exit', notifyListeners);
  };
}
