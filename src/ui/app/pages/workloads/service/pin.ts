// Resolves an image's tag to a digest as the command line does, so that all tasks run the same content.
import { errorMessage } from "../../../lib/format";
import { setImage, type Edit } from "./spec";

/** `GET /distribution/{image}/json` */
export interface Distribution {
  Descriptor: { digest: string };
  Platforms: { os: string; architecture: string }[];
}

/** It also keeps `.` and `..` out of the path of the look-up. */
export const isImageName = (image: string) => /^[\w[][^\s/]*(\/\w[^\s/]*)*$/.test(image);

const withTag = (image: string) => (/:[^/]*$/.test(image) ? image : `${image}:latest`);

/** `running` is the service's image. If that is a digest of the same tag, the look-up must succeed: the tag may have moved. */
export async function pinImage(
  image: string,
  running: string,
  lookUp: (path: string) => Promise<Distribution>,
): Promise<{ edit: Edit; warning?: string }> {
  try {
    const found = await lookUp(`/distribution/${image.split("/").map(encodeURIComponent).join("/")}/json`);
    const pinned = image.includes("@") ? image : `${withTag(image)}@${found.Descriptor.digest}`;
    const platforms = found.Platforms.map(({ os, architecture }) => ({ Architecture: architecture, OS: os }));
    return { edit: setImage(pinned, platforms) };
  } catch (error) {
    const reason = errorMessage(error);
    if (running.startsWith(`${withTag(image)}@`)) {
      throw new Error(`Cannot find out whether ${image} has changed: ${reason}. Try again, or turn off the look-up.`, {
        cause: error,
      });
    }
    const warning = `Cannot pin ${image} to a digest, so nodes may run different versions of it: ${reason}`;
    return { edit: setImage(image), warning };
  }
}
