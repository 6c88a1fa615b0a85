/* The HTTP client, and the hooks that load and refresh data. All requests to the server go
 * through this file. URLs are relative to the page, so any route prefix works without
 * configuration. */
import { useEffect, useRef, useState } from "preact/hooks";
import { absoluteUrl } from "./router";
import { now, setServerTime } from "./time";
import { shorten } from "./words";

export class ApiError extends Error {
  subject?: string; // what a read has requested, such as "heartbeats"

  constructor(
    readonly status: number,
    text: string,
  ) {
    super(text);
  }
}

export const hasStatus = (error: unknown, status: number) =>
  error instanceof ApiError && error.status === status;

/* The request timeout, which detects a server that no longer responds. Queries are exempt,
 * because the server limits their duration. */
const TIMEOUT_MS = 15_000;

/* The message of every request that failed for lack of a login. */
export const SESSION_EXPIRED = "Your session has expired.";

const NOT_RESPONDING = "the server is not responding";

/* A redirect to a login page on another site fails in the same way as a lost connection. A request
 * that does not follow redirects distinguishes them. */
const redirectsToLogin = (signal: AbortSignal) =>
  fetch(absoluteUrl("api/v2/tocsin/session"), { redirect: "manual", signal }).then(
    (response) => response.type === "opaqueredirect",
    () => false,
  );

async function fetchWithTimeout(
  path: string,
  options: RequestInit,
  hasNoTimeout = false,
): Promise<Response> {
  const abort = new AbortController();
  const stop = () => abort.abort();
  const timer = hasNoTimeout ? 0 : setTimeout(stop, TIMEOUT_MS);
  options.signal?.addEventListener("abort", stop);
  try {
    const headers = {
      // With this header, a login proxy responds with status 401 instead of its sign-in page.
      Accept: "application/json",
      // This one shows that the request is not cross-site, even if a proxy replaces Host.
      "X-Requested-With": "fetch",
      ...options.headers,
    };
    const response = await fetch(absoluteUrl(path), { ...options, headers, signal: abort.signal });
    setServerTime(Date.parse(response.headers.get("Date") ?? ""));
    return response;
  } catch (e) {
    if (await redirectsToLogin(abort.signal)) throw new ApiError(401, SESSION_EXPIRED);
    throw options.signal?.aborted ? e : new ApiError(0, NOT_RESPONDING);
  } finally {
    clearTimeout(timer);
    options.signal?.removeEventListener("abort", stop);
  }
}

/* Decodes a JSON body, or throws an ApiError. A successful response that is not JSON is taken to
 * be the login page of a proxy. */
async function readJson(response: Response): Promise<unknown> {
  const text = await response.text().catch(() => {
    throw new ApiError(0, NOT_RESPONDING);
  });
  let body: unknown = text;
  try {
    body = JSON.parse(text);
  } catch {
    if (response.ok && text) throw new ApiError(401, SESSION_EXPIRED);
  }
  if (response.ok) return body;
  if (response.status === 401) throw new ApiError(401, SESSION_EXPIRED);

  // The Prometheus API has `error`. The Alertmanager API has `message`, or a JSON string.
  const fields = body as { error?: string; message?: string } | null;
  let message = typeof body === "string" ? body : (fields?.error ?? fields?.message ?? text);

  // The error page of a proxy has no use beyond its first words.
  if (response.headers.get("Content-Type")?.includes("html"))
    message = shorten(
      text.replace(/<(style|script)[^]*?<\/\1>|<[^>]*>/gi, " ").replace(/\s+/g, " "),
    );
  throw new ApiError(
    response.status,
    message.trim() || response.statusText || `status ${response.status}`,
  );
}

/* The most recent responses that had an ETag, oldest first. They are cached here because the API
 * forbids the browser to cache them. */
const etagCache = new Map<string, { tag: string; body: unknown }>();
const ETAG_CACHE_MAX = 12;

/* Makes the failure of a read name the endpoint. */
const withSubject = <T>(path: string, result: Promise<T>) =>
  result.catch((e: unknown) => {
    if (e instanceof ApiError) e.subject = path.replace(/^api\/v\d\/(tocsin\/)?|[/?].*/gs, "");
    throw e;
  });

export const get = <T>(path: string, signal?: AbortSignal) =>
  withSubject(path, getCached<T>(path, signal));

async function getCached<T>(path: string, signal?: AbortSignal): Promise<T> {
  const cached = etagCache.get(path);
  const response = await fetchWithTimeout(path, {
    signal,
    headers: cached && { "If-None-Match": cached.tag },
  });
  const body = cached && response.status === 304 ? cached.body : await readJson(response),
    tag = response.headers.get("ETag");
  etagCache.delete(path);
  if (tag) etagCache.set(path, { tag, body });
  if (etagCache.size > ETAG_CACHE_MAX) etagCache.delete(etagCache.keys().next().value!);
  return body as T;
}

export const isStarting = async (signal: AbortSignal) =>
  (await fetchWithTimeout("-/ready", { signal })).status === 503;

/* The response envelope of the Prometheus API. */
export interface ApiResponse<T> {
  data: T;
  warnings?: string[];
  infos?: string[];
}
/* getV1() and postV1() take a path below api/v1/. */
export function getV1<T>(path: string, signal?: AbortSignal): Promise<ApiResponse<T>> {
  return get<ApiResponse<T>>("api/v1/" + path, signal);
}
export async function postV1<T>(
  path: string,
  params: Record<string, string>,
  signal?: AbortSignal,
): Promise<ApiResponse<T>> {
  const options = { method: "POST", body: new URLSearchParams(params), signal };
  const body = fetchWithTimeout("api/v1/" + path, options, true).then(readJson);
  return (await withSubject(path, body).finally(() => signal?.throwIfAborted())) as ApiResponse<T>;
}

let showWarning: ((text: string) => void) | undefined;

/* Returns the server's warning about the last successful change, or "", and a function that
 * dismisses it. Only one component may use this hook. */
export function useChangeWarning(): [string, () => void] {
  const [warning, setWarning] = useState("");
  showWarning = setWarning;
  return [warning, () => setWarning("")];
}

export async function send<T>(
  method: "POST" | "DELETE",
  path: string,
  body?: unknown,
  signal?: AbortSignal,
): Promise<T> {
  const headers = body === undefined ? undefined : { "Content-Type": "application/json" };
  const response = await fetchWithTimeout(path, {
    method,
    headers,
    signal,
    body: body === undefined ? undefined : JSON.stringify(body),
  });
  const result = await readJson(response);
  showWarning?.(response.headers.get("Warning")?.match(/299 tocsin "([^"]*)"/)?.[1] ?? "");
  return result as T;
}

export interface Live<T> {
  data: T | undefined;

  /* Set if the last request failed; data is then stale. A component that reads this must report it.
   * If none does, LoadFailures shows it. */
  readonly error: Error | undefined;
  at: number; // when data was received, in Unix milliseconds
  reload: () => void;
}

/* The current failures of all useLive() hooks, each with the function that repeats its request. */
const failures = new Map<Error, () => void>();
const reported = new WeakSet<Error>();
let onFailuresChanged: (() => void) | undefined;

export const retryFailures = () => failures.forEach((reload) => reload());

/* Returns the failures that no component has read, unless one with the same message was. Only one
 * component may use this hook. */
export function useUnreportedFailures(): Error[] {
  const [, setCount] = useState(0);
  onFailuresChanged = () => setCount((count) => count + 1);
  const all = [...failures.keys()];
  const shown = all.filter((error) => reported.has(error)).map(({ message }) => message);
  return all.filter(({ message }) => !shown.includes(message));
}

const REFRESH_MS = 10_000;

/* Loads data and refreshes it every `intervalMs` (0 for never) while the tab is visible. It also
 * reloads when `revision` changes or the tab becomes visible again. The previous data is kept during
 * a refresh and after a failed one, but is discarded when `key` changes. */
export function useLive<T>(
  load: ((signal: AbortSignal) => Promise<T>) | null,
  key: string,
  intervalMs = REFRESH_MS,
  revision = "",
): Live<T> {
  const [state, setState] = useState<{ key: string; data?: T; error?: Error; at: number }>({
    key,
    at: 0,
  });
  const [reloadCount, setReloadCount] = useState(0);
  const loader = useRef(load);
  loader.current = load;
  useEffect(() => {
    if (!loader.current) return;
    const abort = new AbortController();
    let timer = 0;
    const hasDialog = () => !!document.querySelector("dialog[open]");
    const refresh = async (isPeriodic: boolean) => {
      timer = 0;
      // Effects are deferred, so a render may have withdrawn the loader.
      if (!loader.current) return;
      try {
        const data = await loader.current(abort.signal);
        // New data could remove a dialog that has opened meanwhile.
        if (!abort.signal.aborted && !(isPeriodic && hasDialog()))
          setState({ key, data, at: now() });
      } catch (e) {
        if (!abort.signal.aborted)
          setState((previous) => ({
            ...(previous.key === key ? previous : { key, at: 0 }),
            error: e as Error,
          }));
      }
      if (intervalMs && !abort.signal.aborted)
        timer = window.setTimeout(refreshWhenIdle, intervalMs);
    };
    // A refresh is postponed while it could disturb a text selection or a dialog.
    const refreshWhenIdle = () => {
      const busy = document.hidden || !!document.getSelection()?.toString() || hasDialog();
      if (busy) timer = window.setTimeout(refreshWhenIdle, 1000);
      else void refresh(true);
    };
    const onVisibilityChange = () => {
      if (!timer || intervalMs > REFRESH_MS) return;
      clearTimeout(timer);
      refreshWhenIdle();
    };
    document.addEventListener("visibilitychange", onVisibilityChange);
    void refresh(false);
    return () => {
      document.removeEventListener("visibilitychange", onVisibilityChange);
      abort.abort();
      clearTimeout(timer);
    };
  }, [key, reloadCount, intervalMs, revision, !load]);
  const isCurrent = state.key === key;
  const error = isCurrent ? state.error : undefined;
  const failure = load && error;
  useEffect(() => {
    if (!failure) return;
    failures.set(failure, () => setReloadCount((n) => n + 1));
    onFailuresChanged?.();
    return () => {
      failures.delete(failure);
      onFailuresChanged?.();
    };
  }, [failure]);
  return {
    data: isCurrent ? state.data : undefined,
    get error() {
      if (error) reported.add(error);
      return error;
    },
    at: state.at,
    reload: () => setReloadCount((n) => n + 1),
  };
}

/* Calls useLive() for a path below api/v2/tocsin/. */
export const useTocsinApi = <T>(path: string | null, intervalMs?: number, revision?: string) =>
  useLive(
    path ? (signal) => get<T>("api/v2/tocsin/" + path, signal) : null,
    path ?? "",
    intervalMs,
    revision,
  );
