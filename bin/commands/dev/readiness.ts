/** Why a node of `logdrive dev` is not ready, as it reports itself. */
import http from 'node:http';
import https from 'node:https';
import { text } from 'node:stream/consumers';
import { readAdminFile } from '../../cli/admin-file.ts';

const TIMEOUT_MS = 2_000;

/** @param ca The CA certificate that verifies the node, as PEM text; undefined if the node has no TLS. */
export async function whyNotReady(dataDir: string, ca: string | undefined): Promise<string> {
  let status: number | undefined;
  try {
    const { url, token } = await readAdminFile(dataDir);
    const response = await get(`${url}/readyz`, token, ca);
    const body = await text(response);
    status = response.statusCode;
    return status === 200 ? 'it has just become ready' : (JSON.parse(body) as { readonly detail: string }).detail;
  } catch (error) {
    if (status !== undefined) return `it answers with status ${status}`;
    return `it does not respond (${(error as Error).message})`;
  }
}

function get(url: string, token: string, ca: string | undefined): Promise<http.IncomingMessage> {
  const headers = { authorization: `Bearer ${token}` };
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  return new Promise((resolve, reject) => {
    const request = ca === undefined ? http.get(url, { headers, signal }) : https.get(url, { headers, signal, ca });
    request.on('response', resolve).on('error', reject);
  });
}
