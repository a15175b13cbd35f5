export const dynamic = "force-dynamic";

export default function Page() {
  return <h1>{`Revision ${process.env.REVISION}`}</h1>;
}
