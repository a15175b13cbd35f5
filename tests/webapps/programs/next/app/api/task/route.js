export async function POST(request) {
  return Response.json({ task: process.env.HOSTNAME, revision: process.env.REVISION, body: await request.text() });
}
