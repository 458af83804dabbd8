FROM python:3.13-slim
RUN pip install --no-cache-dir gunicorn httpx httpx-sse && useradd --create-home app
COPY --from=cluster-host /usr/bin/cluster-host /usr/bin/cluster-host-entrypoint /usr/bin/
COPY cluster.toml /etc/cluster-host/
WORKDIR /home/app
COPY app.py .
USER app
ENTRYPOINT ["cluster-host-entrypoint"]
CMD ["gunicorn", "--bind", "0.0.0.0:8080", "--workers", "2", "app:app"]
