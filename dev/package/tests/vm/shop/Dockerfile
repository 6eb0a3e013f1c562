FROM scratch
COPY busybox /
COPY release /www/
CMD ["/busybox", "httpd", "-f", "-h", "/www"]
