from harness.compare import Expected

LISTED: list[Expected] = []
