// Requests to the gateway, which passes those under /api/ on to the agent's Engine API.

export interface Session {
  role: "view" | "operate";
  name: string;
}

export class Failure extends Error {
  constructor(
    readonly status: number,
    message: string,
    /** Why a browser that was signed in is so no longer. */
    readonly reason = "",
  ) {
    super(message);
  }
}

export async function request(path: string, options: RequestInit = {}): Promise<Response> {
  let response: Response;
  try {
    response = await fetch(path, { cache: "no-store", ...options });
  } catch (error) {
    if (options.signal?.aborted) throw error;
    throw new Failure(0, "The cluster cannot be reached. Check that `swarm ui` still runs.");
  }
  if (response.ok) return response;
  const text = await response.text();
  let [message, reason] = [text, ""];
  try {
    ({ message = text, reason = "" } = JSON.parse(text));
  } catch {
    // not every answer is JSON
  }
  message = message.replace(/^rpc error: code = \w+ desc = /, ""); // it is for Docker's clients
  throw new Failure(response.status, message || `The request failed with status ${response.status}.`, reason);
}

export const get = async <T>(path: string, signal?: AbortSignal): Promise<T> =>
  (await request(path, { signal })).json() as Promise<T>;

export const post = (path: string, body?: unknown): Promise<Response> =>
  request(path, {
    method: "POST",
    headers: { "Content-Type": "application/json" },
    body: body === undefined ? undefined : JSON.stringify(body),
  });

// Only the parts of Docker's specs that this page changes.
interface ServiceSpec {
  Mode: { Replicated?: { Replicas: number } };
  TaskTemplate: { ForceUpdate?: number; ContainerSpec: { Image: string } };
}

interface NodeSpec {
  Availability: string;
}

/** Change a service's spec as `docker service update` does. */
export async function changeService(id: string, change: (spec: ServiceSpec) => void, query = ""): Promise<void> {
  const service = await get<{ Version: { Index: number }; Spec: ServiceSpec }>(`/api/services/${id}`);
  change(service.Spec);
  await post(`/api/services/${id}/update?version=${service.Version.Index}${query}`, service.Spec);
}

export async function changeNode(id: string, change: (spec: NodeSpec) => void): Promise<void> {
  const node = await get<{ Version: { Index: number }; Spec: NodeSpec }>(`/api/nodes/${id}`);
  change(node.Spec);
  await post(`/api/nodes/${id}/update?version=${node.Version.Index}`, node.Spec);
}

/** The image with the digest that its name has now, as the docker CLI pins it. Without a registry it stays as it is. */
export async function pinned(image: string): Promise<string> {
  if (image.includes("@")) return image;
  try {
    const found = await get<{ Descriptor: { digest: string } }>(`/api/distribution/${image}/json`);
    return `${image}@${found.Descriptor.digest}`;
  } catch {
    return image;
  }
}
