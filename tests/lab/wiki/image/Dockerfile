FROM alpine
ADD mediawiki.tar /
COPY start /
USER nobody
WORKDIR /var/lib/mediawiki
CMD ["sh", "/start"]
