/** Writes plain-text HTTP responses and errors, byte for byte as Go's net/http does for etcd. */
import { FatalError } from '@quorate/base';
import type { HttpResponse } from '@quorate/rpc';

/** Sends an error like Go's http.Error, which appends a newline. */
export function errorText(response: HttpResponse, status: number, text: string): void {
  response.setHeader('X-Content-Type-Options', 'nosniff');
  plainText(response, status, `${text}\n`);
}

export function plainText(response: HttpResponse, status: number, text: string): void {
  response.statusCode = status;
  response.setHeader('Content-Type', 'text/plain; charset=utf-8');
  response.setHeader('Content-Length', Buffer.byteLength(text));
  response.end(text);
}

/** Returns true for GET. Responds to any other method with 405. */
export function isGet(method: string | undefined, response: HttpResponse): boolean {
  if (method === 'GET') return true;
  response.setHeader('Allow', 'GET');
  errorText(response, 405, 'Method Not Allowed');
  return false;
}

/** Returns the message of a failed read. Rethrows a FatalError. */
export function problemText(error: unknown): string {
  if (error instanceof FatalError) throw error;
  return error instanceof Error ? error.message : String(error);
}
