/** Sends a single HTTP/1.1 request on a dedicated connection. */
import { type IncomingHttpHeaders, request } from 'node:http';

export interface HttpRequest {
  readonly path: string;
  readonly body?: string | Buffer;
  /** Defaults to POST. */
  readonly method?: string;
  readonly headers?: Readonly<Record<string, string>>;
  /** Disconnects after this many response lines. By default, the whole response is read. */
  readonly lines?: number;
}

export interface HttpResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly text: string;
}

const limitMs = 20_000;

/** Sends the request. Rejects if the response does not arrive in time. */
export function httpRequest(endpoint: string, query: HttpRequest): Promise<HttpResponse> {
  const { path, body = '', method = 'POST', headers = {}, lines } = query;
  return new Promise((resolve, reject) => {
    const call = request(`http://${endpoint}${path}`, { method, headers, agent: false }, (response) => {
      let text = '';
      const done = (): void => {
        clearTimeout(limit);
        resolve({ status: response.statusCode!, headers: response.headers, text });
        call.destroy();
      };
      response.setEncoding('utf8');
      response.on('data', (chunk: string) => {
        text += chunk;
        if (lines !== undefined && text.split('\n').length > lines) done();
      });
      response.on('end', done);
    });
    const limit = setTimeout(() => call.destroy(new Error(`no response to ${path} ${body.slice(0, 100)}`)), limitMs);
    call.on('error', reject);
    call.end(body);
  });
}
