FROM python:3-slim
WORKDIR /app
# Dependencies first, so that a change to the code rebuilds and uploads only the last layer.
COPY requirements.txt .
RUN python3 -m pip install --no-cache-dir --requirement requirements.txt && mkdir /uploads && chown nobody /uploads
COPY app.py .
USER nobody
CMD ["python3", "-m", "gunicorn", "--bind", ":8080", "--threads", "4", "--no-control-socket", "app:application"]
