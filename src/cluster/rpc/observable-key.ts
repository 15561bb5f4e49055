import { Observable } from 'rxjs/internal/Observable';

/**
 * The method by which RxJS makes an Observable of an object. It is a symbol only if a polyfill was loaded before RxJS.
 */
export const observableKey: string | symbol =
  '@@observable' in Observable.prototype ? '@@observable' : Symbol.observable;
